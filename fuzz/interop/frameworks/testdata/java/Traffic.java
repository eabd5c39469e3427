package apps;

import java.util.function.Consumer;

/** What the applications of the restart test share. restart_test.go describes their output. */
final class Traffic {
  private Traffic() {}

  static void handled(String number) {
    System.out.println("handled " + number);
  }

  static void keepSending(Consumer<String> send) throws InterruptedException {
    for (int number = 1; ; number++) {
      try {
        send.accept(Integer.toString(number));
        System.out.println("sent " + number);
      } catch (RuntimeException e) {
        System.err.println("send " + number + ": " + e);
        System.out.println("failed " + number);
      }
      Thread.sleep(50);
    }
  }
}
