import com.rabbitmq.client.Address;
import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.MessageProperties;
import com.rabbitmq.client.Recoverable;
import com.rabbitmq.client.RecoveryListener;
import com.rabbitmq.client.ShutdownSignalException;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.TimeoutException;
import javax.net.ssl.SSLContext;

/** An application with RabbitMQ's Java client and its automatic recovery. It uses Java's default trust. */
final class JavaClient {
  private JavaClient() {}

  public static void main(String[] args) throws Exception {
    ConnectionFactory factory = new ConnectionFactory();
    factory.setUri(Settings.URL);
    factory.useSslProtocol(SSLContext.getDefault());
    factory.enableHostnameVerification();
    try (Connection connection = factory.newConnection(Address.parseAddresses(Settings.ADDRESSES))) {
      System.out.println("connected");
      ((Recoverable) connection).addRecoveryListener(new Recoveries());
      consume(connection.createChannel());
      Channel channel = connection.createChannel();
      channel.confirmSelect();
      for (String body = Settings.INPUT.readLine(); body != null; body = Settings.INPUT.readLine()) {
        while (!publish(channel, body)) {
          Thread.sleep(200);
        }
        System.out.println("confirmed " + body);
      }
    }
  }

  private static void consume(Channel channel) throws IOException {
    channel.queueDeclare(Settings.QUEUE, true, false, false, null);
    channel.basicQos(10);
    channel.basicConsume(Settings.QUEUE, false, (tag, delivery) -> {
      System.out.println("received " + new String(delivery.getBody(), StandardCharsets.UTF_8));
      channel.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
    }, tag -> System.err.println("the broker has cancelled the consumer"));
  }

  /** Publishes once, and reports whether the broker has confirmed the message. */
  private static boolean publish(Channel channel, String body) throws InterruptedException {
    try {
      if (channel.getNextPublishSeqNo() == 0) {
        return false; // the channel is being recovered, and is not in confirm mode yet
      }
      byte[] bytes = body.getBytes(StandardCharsets.UTF_8);
      channel.basicPublish("", Settings.QUEUE, MessageProperties.PERSISTENT_TEXT_PLAIN, bytes);
      return channel.waitForConfirms(60_000);
    } catch (IOException | TimeoutException | ShutdownSignalException e) {
      System.err.println("publish " + body + ": " + e);
      return false;
    }
  }

  private static final class Recoveries implements RecoveryListener {
    @Override
    public void handleRecoveryStarted(Recoverable connection) {
      System.err.println("recovering the connection");
    }

    @Override
    public void handleRecovery(Recoverable connection) {
      System.out.println("connected");
    }
  }
}
