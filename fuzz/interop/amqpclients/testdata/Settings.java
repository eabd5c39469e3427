import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Objects;

/** What the Java applications get from their test. reconnect_test.go describes their input and output. */
final class Settings {
  static final String QUEUE = variable("AMQP_QUEUE");
  static final String URL = variable("AMQP_URL");
  static final String ADDRESSES = variable("AMQP_ADDRESSES");
  static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));

  private Settings() {}

  private static String variable(String name) {
    return Objects.requireNonNull(System.getenv(name), name + " is not set");
  }
}
