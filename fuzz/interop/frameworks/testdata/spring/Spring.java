package apps;

import org.springframework.boot.WebApplicationType;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContext;

/** Starts the Spring applications. */
final class Spring {
  private Spring() {}

  /** The binder's jars include a web server, which would otherwise listen on port 8080 of all interfaces. */
  static ApplicationContext start(Class<?> app, String... properties) {
    return new SpringApplicationBuilder(app).web(WebApplicationType.NONE)
        .properties("spring.rabbitmq.addresses=" + Checks.URL).properties(properties).run();
  }
}
