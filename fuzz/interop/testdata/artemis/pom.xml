<?xml version="1.0" encoding="UTF-8"?>
<!-- The jars of Apache Artemis for the interop tests. `.ci/install brokers` resolves them. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>weida</groupId>
  <artifactId>interop-artemis</artifactId>
  <version>0</version>
  <packaging>pom</packaging>
  <properties>
    <artemis.version>2.55.0</artemis.version>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.artemis</groupId>
      <artifactId>artemis-server</artifactId>
      <version>${artemis.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.artemis</groupId>
      <artifactId>artemis-amqp-protocol</artifactId>
      <version>${artemis.version}</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>2.0.17</version>
    </dependency>
  </dependencies>
</project>
