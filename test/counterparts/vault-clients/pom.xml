<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Pins the libraries of SpringCalls.java. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>lastmile.test</groupId>
  <artifactId>spring-calls</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.springframework.vault</groupId>
      <artifactId>spring-vault-core</artifactId>
      <version>4.1.2</version>
    </dependency>
    <dependency>
      <groupId>tools.jackson.core</groupId>
      <artifactId>jackson-databind</artifactId>
      <version>3.3.1</version>
    </dependency>
  </dependencies>
</project>
