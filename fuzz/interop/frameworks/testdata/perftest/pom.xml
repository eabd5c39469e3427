<?xml version="1.0" encoding="UTF-8"?>
<!-- The jars of RabbitMQ's PerfTest. `.ci/install frameworks` resolves them. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>weida</groupId>
  <artifactId>frameworks-perftest</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>com.rabbitmq</groupId>
      <artifactId>perf-test</artifactId>
      <version>2.22.1</version>
    </dependency>
  </dependencies>
</project>
