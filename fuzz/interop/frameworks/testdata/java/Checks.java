package apps;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;

/** What the applications share. Each prints "ok STEP" or "FAIL STEP: REASON", and exits with 0 if none has failed. */
final class Checks {
  /** The broker's URL. Without its last slash, it names the default virtual host for the Java client. */
  static final String URL = System.getenv("AMQP_URL").replaceAll("/$", "");
  static final int WAIT_MILLIS = 15_000;

  private static final List<String> SEEN = new CopyOnWriteArrayList<>();
  private static boolean failed;

  private Checks() {}

  /** Handles a message. The body "bad" always fails, and "flaky" fails twice. */
  static void work(String body) {
    SEEN.add(body);
    if (body.equals("bad") || body.equals("flaky") && Collections.frequency(SEEN, body) < 3) {
      throw new IllegalStateException(body);
    }
  }

  /** Waits until a body was handled so many times, and reports whether it was exactly that. */
  static boolean got(String body, int times) throws InterruptedException {
    for (int waited = 0; waited < WAIT_MILLIS && Collections.frequency(SEEN, body) < times; waited += 100) {
      Thread.sleep(100);
    }
    return Collections.frequency(SEEN, body) == times;
  }

  static void step(String name, Callable<Boolean> run) {
    try {
      if (!run.call()) {
        throw new IllegalStateException("wrong result, or none in time");
      }
      System.out.println("ok " + name);
    } catch (Exception e) {
      Throwable cause = e;
      while (cause.getCause() != null) {
        cause = cause.getCause();
      }
      System.out.println("FAIL " + name + ": " + cause.getMessage());
      failed = true;
    }
  }

  /** Exits without waiting for the framework's threads. */
  static void end() {
    Runtime.getRuntime().halt(failed ? 1 : 0);
  }
}
