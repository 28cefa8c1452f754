<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Lists the jars of StockClient.java. The test sets grpc.version to that of the Java library. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>lastmile.example</groupId>
  <artifactId>stock-client</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-netty-shaded</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-stub</artifactId>
      <version>${grpc.version}</version>
    </dependency>
  </dependencies>
</project>
