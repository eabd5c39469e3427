import java.nio.charset.StandardCharsets;
import java.util.concurrent.ExecutionException;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.ssl.SslAutoConfiguration;
import org.springframework.boot.rabbitmq.autoconfigure.RabbitAutoConfiguration;
import org.springframework.context.ConfigurableApplicationContext;

/**
 * An application with Spring AMQP: a template with correlated confirms, and a listener container. Spring Boot makes its
 * connections from the properties in the arguments.
 */
final class SpringClient {
  private SpringClient() {}

  public static void main(String[] args) throws Exception {
    ConfigurableApplicationContext boot = SpringApplication.run(
        new Class<?>[] {SslAutoConfiguration.class, RabbitAutoConfiguration.class}, args);
    CachingConnectionFactory connections = boot.getBean(CachingConnectionFactory.class);
    connections.addConnectionListener(connection -> System.out.println("connected"));
    new RabbitAdmin(connections).declareQueue(new Queue(Settings.QUEUE));

    SimpleMessageListenerContainer container = new SimpleMessageListenerContainer(connections);
    container.setQueueNames(Settings.QUEUE);
    container.setMessageListener(
        message -> System.out.println("received " + new String(message.getBody(), StandardCharsets.UTF_8)));
    container.start();

    RabbitTemplate template = new RabbitTemplate(connections);
    for (String body = Settings.INPUT.readLine(); body != null; body = Settings.INPUT.readLine()) {
      while (!publish(template, body)) {
        Thread.sleep(200);
      }
      System.out.println("confirmed " + body);
    }
    container.stop();
    boot.close();
  }

  /** Publishes once, and reports whether the broker has confirmed the message. */
  private static boolean publish(RabbitTemplate template, String body) throws InterruptedException {
    CorrelationData correlation = new CorrelationData();
    try {
      template.convertAndSend("", Settings.QUEUE, body, correlation);
      return correlation.getFuture().get().ack();
    } catch (AmqpException | ExecutionException e) {
      System.err.println("publish " + body + ": " + e);
      return false;
    }
  }
}
