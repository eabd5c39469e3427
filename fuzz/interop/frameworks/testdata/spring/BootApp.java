package apps;

import static apps.Checks.got;
import static apps.Checks.step;

import org.springframework.amqp.rabbit.annotation.Exchange;
import org.springframework.amqp.rabbit.annotation.Queue;
import org.springframework.amqp.rabbit.annotation.QueueBinding;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.actuate.health.Status;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;

/** Spring Boot with annotated listeners. */
@EnableAutoConfiguration
public class BootApp {
  @RabbitListener(queuesToDeclare = @Queue("boot.jobs"))
  @RabbitListener(bindings = @QueueBinding(value = @Queue, exchange = @Exchange(name = "boot.all", type = "fanout")))
  public void job(String body) {
    Checks.work(body);
  }

  @RabbitListener(queuesToDeclare = @Queue("boot.rpc"))
  public String answer(String body) {
    return body + "!";
  }

  public static void main(String[] args) {
    var app = Spring.start(BootApp.class);
    var template = app.getBean(RabbitTemplate.class);
    step("100 messages", () -> {
      for (int i = 0; i < 100; i++) {
        template.convertAndSend("boot.jobs", "m");
      }
      return got("m", 100);
    });
    step("anonymous queue", () -> {
      template.convertAndSend("boot.all", "", "all");
      return got("all", 1);
    });
    step("retry", () -> {
      template.convertAndSend("boot.jobs", "flaky");
      return got("flaky", 3);
    });
    step("request", () -> "r!".equals(template.convertSendAndReceive("boot.rpc", "r")));
    var health = app.getBean("rabbitHealthContributor", HealthIndicator.class);
    step("health", () -> health.health().getStatus().equals(Status.UP));
    Checks.end();
  }
}
