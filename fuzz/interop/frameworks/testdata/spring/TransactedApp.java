package apps;

import static apps.Checks.got;
import static apps.Checks.step;

import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.SimpleMessageListenerContainer;

/** Spring's channelTransacted, in a listener and in a template. */
public class TransactedApp {
  public static void main(String[] args) {
    var app = Spring.start(BootApp.class);
    var template = app.getBean(RabbitTemplate.class);
    step("listener", () -> {
      template.execute(channel -> channel.queueDeclare("boot.tx", true, false, false, null));
      template.convertAndSend("boot.tx", "flaky");
      var container = new SimpleMessageListenerContainer(template.getConnectionFactory());
      container.setQueueNames("boot.tx");
      container.setChannelTransacted(true);
      container.setMessageListener(message -> Checks.work(new String(message.getBody())));
      container.start();
      return got("flaky", 3);
    });
    step("template", () -> {
      template.setChannelTransacted(true);
      template.convertAndSend("boot.jobs", "tx");
      return got("tx", 1);
    });
    Checks.end();
  }
}
