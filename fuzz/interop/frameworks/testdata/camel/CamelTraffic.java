package apps;

import java.net.URI;
import org.apache.camel.builder.RouteBuilder;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;

/** Apache Camel in the restart test. */
public class CamelTraffic extends RouteBuilder {
  private static final String NUMBERS = "spring-rabbitmq:camel.traffic?routingKey=number";

  @Override
  public void configure() {
    from(NUMBERS + "&queues=camel.traffic&arg.queue.durable=true").process().body(String.class, Traffic::handled);
  }

  public static void main(String[] args) throws Exception {
    var connections = new CachingConnectionFactory(URI.create(Checks.URL));
    connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.SIMPLE);
    var producer = CamelApp.start(connections, new CamelTraffic()).createProducerTemplate();
    Traffic.keepSending(number -> producer.sendBody(NUMBERS + "&confirm=enabled", number));
  }
}
