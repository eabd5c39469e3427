import com.rabbitmq.client.Channel;
import com.rabbitmq.client.Connection;
import com.rabbitmq.client.ConnectionFactory;
import com.rabbitmq.client.Delivery;
import com.rabbitmq.client.GetResponse;
import com.rabbitmq.client.impl.DefaultCredentialsRefreshService;
import com.rabbitmq.client.impl.DefaultCredentialsRefreshService.DefaultCredentialsRefreshServiceBuilder;
import com.rabbitmq.client.impl.OAuth2ClientCredentialsGrantCredentialsProvider.OAuth2ClientCredentialsGrantCredentialsProviderBuilder;
import java.io.InputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/**
 * Publishes and consumes on one connection, whose token the client library renews. It holds one delivery all the time.
 * The arguments are the node's port, the token endpoint, a file of authorities, and a file whose creation ends the run.
 */
final class RenewingClient {
  private RenewingClient() {}

  public static void main(String[] args) throws Exception {
    SSLContext tls = trusting(Path.of(args[2]));
    ConnectionFactory factory = new ConnectionFactory();
    factory.setHost("127.0.0.1");
    factory.setPort(Integer.parseInt(args[0]));
    factory.useSslProtocol(tls);
    factory.enableHostnameVerification();
    factory.setAutomaticRecoveryEnabled(false);
    factory.setCredentialsProvider(new OAuth2ClientCredentialsGrantCredentialsProviderBuilder()
        .tokenEndpointUri(args[1]).clientId("worker").clientSecret("secret").grantType("client_credentials")
        .tls().sslContext(tls).builder().build());
    factory.setCredentialsRefreshService(new DefaultCredentialsRefreshServiceBuilder()
        .refreshDelayStrategy(DefaultCredentialsRefreshService.ratioRefreshDelayStrategy(0.3)).build());
    int status = 1;
    try (Connection connection = factory.newConnection()) {
      System.out.println("done: " + work(connection.createChannel(), Path.of(args[3])) + " messages, none twice");
      status = 0;
    } catch (Exception e) {
      e.printStackTrace();
    }
    System.exit(status); // the service that renews has a thread
  }

  private static int work(Channel channel, Path end) throws Exception {
    channel.confirmSelect();
    publish(channel, "held");
    GetResponse held = channel.basicGet("orders", false);
    BlockingQueue<Delivery> received = new LinkedBlockingQueue<>();
    channel.basicConsume("orders", false, (tag, delivery) -> received.add(delivery), tag -> {});
    System.out.println("connected");
    int count = 0;
    for (; !Files.exists(end); count++) {
      publish(channel, "m" + count);
      Delivery next = received.poll(1, TimeUnit.MINUTES);
      String body = new String(next.getBody(), StandardCharsets.UTF_8);
      if (next.getEnvelope().isRedeliver() || !body.equals("m" + count)) {
        throw new IllegalStateException(body + " was delivered again, or in place of m" + count);
      }
      channel.basicAck(next.getEnvelope().getDeliveryTag(), false);
      Thread.sleep(50);
    }
    channel.basicAck(held.getEnvelope().getDeliveryTag(), false);
    channel.close();
    return count + 1;
  }

  private static void publish(Channel channel, String body) throws Exception {
    channel.basicPublish("", "orders", null, body.getBytes(StandardCharsets.UTF_8));
    channel.waitForConfirmsOrDie();
  }

  private static SSLContext trusting(Path authorities) throws Exception {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    try (InputStream in = Files.newInputStream(authorities)) {
      for (Certificate certificate : CertificateFactory.getInstance("X.509").generateCertificates(in)) {
        store.setCertificateEntry("ca" + store.size(), certificate);
      }
    }
    TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(store);
    SSLContext tls = SSLContext.getInstance("TLS");
    tls.init(null, trust.getTrustManagers(), null);
    return tls;
  }
}
