<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The tools that ../java.sh runs. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>lastmile.test</groupId>
  <artifactId>java-checks</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>com.puppycrawl.tools</groupId>
      <artifactId>checkstyle</artifactId>
      <version>14.6.0</version>
      <exclusions>
        <!-- Only for Checkstyle's own website. -->
        <exclusion>
          <groupId>org.apache.maven.doxia</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <!-- Checkstyle needs this, but gets it only through Doxia. -->
      <groupId>commons-logging</groupId>
      <artifactId>commons-logging</artifactId>
      <version>1.4.0</version>
    </dependency>
    <dependency>
      <groupId>com.google.googlejavaformat</groupId>
      <artifactId>google-java-format</artifactId>
      <version>2.0.0</version>
    </dependency>
  </dependencies>
</project>
