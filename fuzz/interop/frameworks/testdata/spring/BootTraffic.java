package apps;

import org.springframework.amqp.rabbit.annotation.Queue;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;

/** Spring Boot in the restart test. */
@EnableAutoConfiguration
public class BootTraffic {
  @RabbitListener(queuesToDeclare = @Queue("boot.traffic"))
  public void work(String number) {
    Traffic.handled(number);
  }

  public static void main(String[] args) throws InterruptedException {
    var app = Spring.start(BootTraffic.class, "spring.rabbitmq.publisher-confirm-type=simple");
    var template = app.getBean(RabbitTemplate.class);
    Traffic.keepSending(number -> template.invoke(channel -> {
      channel.convertAndSend("boot.traffic", number);
      channel.waitForConfirmsOrDie(Checks.WAIT_MILLIS);
      return null;
    }));
  }
}
