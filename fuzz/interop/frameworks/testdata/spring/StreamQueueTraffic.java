package apps;

import java.util.Map;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.config.ContainerCustomizer;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;

/** Spring AMQP with a stream, in the restart test. */
@EnableAutoConfiguration
public class StreamQueueTraffic {
  private static final String NAME = "boot.stream";

  @Bean
  public Queue stream() {
    return QueueBuilder.durable(NAME).stream().build();
  }

  @Bean
  public static ContainerCustomizer<SimpleMessageListenerContainer> fromFirst() {
    return container -> container.setConsumerArguments(Map.of("x-stream-offset", "first"));
  }

  @RabbitListener(queues = NAME)
  public void work(String number) {
    Traffic.handled(number);
  }

  public static void main(String[] args) throws InterruptedException {
    var app = Spring.start(StreamQueueTraffic.class, "spring.rabbitmq.publisher-confirm-type=simple");
    var template = app.getBean(RabbitTemplate.class);
    Traffic.keepSending(number -> template.invoke(channel -> {
      channel.convertAndSend(NAME, number);
      channel.waitForConfirmsOrDie(Checks.WAIT_MILLIS);
      return null;
    }));
  }
}
