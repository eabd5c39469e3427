package apps;

import static apps.Checks.got;
import static apps.Checks.step;

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Predicate;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.cloud.stream.function.StreamBridge;
import org.springframework.context.annotation.Bean;

/** Spring Cloud Stream. Its dead letters carry a stack trace in a header, so the steps make traces of several sizes. */
@EnableAutoConfiguration
public class StreamApp {
  public record Invoice(int amount) {}

  @Bean
  public Consumer<String> orders() {
    return body -> {
      if (body.equals("parse")) {
        parseInvalidInvoice();
      }
      Checks.work(body);
    };
  }

  @Bean
  public Consumer<String> news() {
    return Checks::work;
  }

  @Bean
  public Consumer<Invoice> invoices() {
    return invoice -> Checks.work("invoice");
  }

  private static void parseInvalidInvoice() {
    try {
      new ObjectMapper().readValue("{\"amount\": \"ten\"}", Invoice.class);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  public static void main(String[] args) {
    var app = Spring.start(StreamApp.class,
        "spring.cloud.function.definition=orders;news;invoices",
        "spring.cloud.stream.bindings.orders-in-0.destination=scs.orders",
        "spring.cloud.stream.bindings.orders-in-0.group=g",
        "spring.cloud.stream.rabbit.bindings.orders-in-0.consumer.auto-bind-dlq=true",
        "spring.cloud.stream.bindings.invoices-in-0.destination=scs.invoices",
        "spring.cloud.stream.bindings.invoices-in-0.group=g",
        "spring.cloud.stream.rabbit.bindings.invoices-in-0.consumer.auto-bind-dlq=true",
        "spring.cloud.stream.bindings.news-in-0.destination=scs.news");
    var bridge = app.getBean(StreamBridge.class);
    var template = app.getBean(RabbitTemplate.class);
    Predicate<String> hasDeadLetter = queue -> template.receive(queue + ".dlq", Checks.WAIT_MILLIS) != null;
    step("group", () -> {
      for (int i = 0; i < 100; i++) {
        bridge.send("scs.orders", "m");
      }
      return got("m", 100);
    });
    step("anonymous consumer", () -> bridge.send("scs.news", "n") && got("n", 1));
    step("retry", () -> bridge.send("scs.orders", "flaky") && got("flaky", 3));
    step("dead letter", () -> bridge.send("scs.orders", "bad") && hasDeadLetter.test("scs.orders.g"));
    step("dead letter of invalid JSON",
        () -> bridge.send("scs.invoices", Map.of("amount", "ten")) && hasDeadLetter.test("scs.invoices.g"));
    step("dead letter of a wrapped exception",
        () -> bridge.send("scs.orders", "parse") && hasDeadLetter.test("scs.orders.g"));
    Checks.end();
  }
}
