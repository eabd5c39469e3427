package apps;

import static apps.Checks.got;
import static apps.Checks.step;

import java.net.URI;
import org.apache.camel.CamelContext;
import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.component.springrabbit.SpringRabbitMQComponent;
import org.apache.camel.impl.DefaultCamelContext;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;

/** Apache Camel's component spring-rabbitmq. */
public class CamelApp extends RouteBuilder {
  private static final String JOBS = "spring-rabbitmq:camel?routingKey=job";
  private static final String RPC = "spring-rabbitmq:camel?routingKey=rpc";
  private static final String NEWS = "spring-rabbitmq:camel.news?exchangeType=topic";

  @Override
  public void configure() {
    from(JOBS + "&queues=camel.jobs&deadLetterExchange=camel.dead&deadLetterQueue=camel.failed"
        + "&deadLetterRoutingKey=failed").process().body(String.class, Checks::work);
    from("spring-rabbitmq:camel.dead?queues=camel.failed&autoDeclare=false")
        .process().body(String.class, body -> Checks.work("failed " + body));
    from(RPC + "&queues=camel.rpc").transform(body().append("!"));
    from(NEWS + "&routingKey=eu.*").process().body(String.class, Checks::work);
  }

  static CamelContext start(CachingConnectionFactory connections, RouteBuilder routes) throws Exception {
    var context = new DefaultCamelContext();
    context.getComponent("spring-rabbitmq", SpringRabbitMQComponent.class).setConnectionFactory(connections);
    context.addRoutes(routes);
    context.start();
    return context;
  }

  public static void main(String[] args) throws Exception {
    var producer = start(new CachingConnectionFactory(URI.create(Checks.URL)), new CamelApp()).createProducerTemplate();
    step("100 messages", () -> {
      for (int i = 0; i < 100; i++) {
        producer.sendBody(JOBS, "m");
      }
      return got("m", 100);
    });
    step("anonymous queue", () -> {
      producer.sendBody(NEWS + "&routingKey=eu.fr", "n");
      return got("n", 1);
    });
    step("request", () -> "r!".equals(producer.requestBody(RPC, "r", String.class)));
    step("retry", () -> {
      producer.sendBody(JOBS, "flaky");
      return got("flaky", 3);
    });
    step("dead letter", () -> {
      producer.sendBody(JOBS, "bad");
      return got("failed bad", 1);
    });
    Checks.end();
  }
}
