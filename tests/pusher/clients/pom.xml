<!-- Only lists the libraries of Driver.java, which `cargo xtask test pusher` downloads. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>tidings</groupId>
  <artifactId>pusher-clients</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>com.pusher</groupId>
      <artifactId>pusher-java-client</artifactId>
      <version>2.4.4</version>
    </dependency>
  </dependencies>
</project>
