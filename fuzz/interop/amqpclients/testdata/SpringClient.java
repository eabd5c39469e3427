import java.nio.charset.StandardCharsets;
import java.util.concurrent.ExecutionException;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;

/** An application with Spring AMQP: a template with correlated confirms, and a listener container. */
final class SpringClient {
  private SpringClient() {}

  public static void main(String[] args) throws Exception {
    CachingConnectionFactory connections = new CachingConnectionFactory(Settings.factory());
    connections.getRabbitConnectionFactory().setAutomaticRecoveryEnabled(false); // Spring has its own recovery
    connections.setAddresses(Settings.ADDRESSES);
    connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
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
    connections.destroy();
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
