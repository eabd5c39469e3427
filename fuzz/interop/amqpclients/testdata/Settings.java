import com.rabbitmq.client.ConnectionFactory;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.Objects;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** What the Java applications get from their test. reconnect_test.go describes their input and output. */
final class Settings {
  static final String QUEUE = variable("AMQP_QUEUE");
  static final String ADDRESSES = variable("AMQP_ADDRESSES");
  static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

  private Settings() {}

  /** Returns a factory for AMQP_URL that trusts only the authority in AMQP_CA, and verifies the host. */
  static ConnectionFactory factory() throws IOException, GeneralSecurityException {
    KeyStore roots = KeyStore.getInstance(KeyStore.getDefaultType());
    roots.load(null, null);
    try (InputStream pem = Files.newInputStream(Path.of(variable("AMQP_CA")))) {
      roots.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(pem));
    }
    TrustManagerFactory trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
    trust.init(roots);
    SSLContext tls = SSLContext.getInstance("TLS");
    tls.init(null, trust.getTrustManagers(), null);

    ConnectionFactory factory = new ConnectionFactory();
    factory.setUri(URI.create(variable("AMQP_URL")));
    factory.useSslProtocol(tls);
    factory.enableHostnameVerification();
    return factory;
  }

  private static String variable(String name) {
    return Objects.requireNonNull(System.getenv(name), name + " is not set");
  }
}
