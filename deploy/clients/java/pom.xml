<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>lastmile</groupId>
  <artifactId>lastmile-client</artifactId>
  <version>0.10.0</version>
  <name>Lastmile client</name>
  <description>Signs and encrypts with keys that a Lastmile broker controls.</description>
  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <project.build.outputTimestamp>2026-01-01T00:00:00Z</project.build.outputTimestamp>
    <grpc.version>1.86.0</grpc.version>
    <!-- An old release, so that the stubs run on protobuf 3.25 and on 4. -->
    <protoc.version>3.25.8</protoc.version>
  </properties>
  <dependencies>
    <!-- Newer than the one that gRPC and Tink bring, whose use of sun.misc.Unsafe makes the JVM print warnings. -->
    <dependency>
      <groupId>com.google.protobuf</groupId>
      <artifactId>protobuf-java</artifactId>
      <version>4.37.1</version>
    </dependency>
    <dependency>
      <groupId>com.google.api.grpc</groupId>
      <artifactId>proto-google-common-protos</artifactId>
      <version>2.64.1</version>
    </dependency>
    <dependency>
      <groupId>com.google.code.gson</groupId>
      <artifactId>gson</artifactId>
      <version>2.15.0</version>
    </dependency>
    <!-- The client uses private copies of the next three. Applications inherit them for the service stubs, and may exclude them. -->
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-netty-shaded</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-protobuf</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-stub</artifactId>
      <version>${grpc.version}</version>
    </dependency>
    <!-- The jar has a private copy. An inherited one would stop a default Shade jar, because it is signed. -->
    <dependency>
      <groupId>org.bouncycastle</groupId>
      <artifactId>bcpkix-jdk18on</artifactId>
      <version>1.87</version>
      <optional>true</optional>
    </dependency>
    <!-- Only the interfaces of these two are used. Their dependencies would change the protobuf version. -->
    <dependency>
      <groupId>com.google.crypto.tink</groupId>
      <artifactId>tink</artifactId>
      <version>1.24.0</version>
      <optional>true</optional>
      <exclusions>
        <exclusion>
          <groupId>*</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>io.spiffe</groupId>
      <artifactId>java-spiffe-core</artifactId>
      <version>0.10.1</version>
      <optional>true</optional>
      <exclusions>
        <exclusion>
          <groupId>*</groupId>
          <artifactId>*</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <version>6.1.3</version>
      <scope>test</scope>
    </dependency>
  </dependencies>
  <build>
    <extensions>
      <extension>
        <groupId>kr.motd.maven</groupId>
        <artifactId>os-maven-plugin</artifactId>
        <version>1.7.1</version>
      </extension>
    </extensions>
    <plugins>
      <plugin>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.8.0</version>
        <executions>
          <execution>
            <goals>
              <goal>enforce</goal>
            </goals>
          </execution>
        </executions>
        <configuration>
          <rules>
            <requireJavaVersion>
              <version>25</version>
            </requireJavaVersion>
            <requireMavenVersion>
              <version>3.10</version>
            </requireMavenVersion>
          </rules>
        </configuration>
      </plugin>
      <plugin>
        <groupId>org.xolstice.maven.plugins</groupId>
        <artifactId>protobuf-maven-plugin</artifactId>
        <version>0.6.1</version>
        <configuration>
          <protoSourceRoot>${project.basedir}/../../../broker/proto</protoSourceRoot>
          <includes>
            <include>lastmile/v1/attestation.proto</include>
            <include>lastmile/v1/common.proto</include>
            <include>lastmile/v1/key_use.proto</include>
          </includes>
          <attachProtoSources>false</attachProtoSources>
          <protocArtifact>com.google.protobuf:protoc:${protoc.version}:exe:${os.detected.classifier}</protocArtifact>
          <pluginId>grpc-java</pluginId>
          <pluginArtifact>io.grpc:protoc-gen-grpc-java:${grpc.version}:exe:${os.detected.classifier}</pluginArtifact>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>compile</goal>
              <goal>compile-custom</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.7.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <version>3.5.1</version>
        <configuration>
          <!-- A second build must not shade the shaded jar. -->
          <forceCreation>true</forceCreation>
        </configuration>
      </plugin>
      <!--
        gRPC's modules work only with their own version, and their service files overwrite each other in a merged jar.
        Bouncy Castle's signatures are invalid in a merged jar, and slow to check in any other.
      -->
      <plugin>
        <artifactId>maven-shade-plugin</artifactId>
        <version>3.6.2</version>
        <executions>
          <execution>
            <goals>
              <goal>shade</goal>
            </goals>
          </execution>
        </executions>
        <configuration>
          <createDependencyReducedPom>false</createDependencyReducedPom>
          <artifactSet>
            <includes>
              <include>io.grpc:*</include>
              <include>io.perfmark:*</include>
              <include>com.google.guava:*</include>
              <include>org.bouncycastle:*</include>
            </includes>
          </artifactSet>
          <relocations>
            <relocation>
              <pattern>io.grpc</pattern>
              <shadedPattern>lastmile.shaded.io.grpc</shadedPattern>
            </relocation>
            <relocation>
              <pattern>io.perfmark</pattern>
              <shadedPattern>lastmile.shaded.io.perfmark</shadedPattern>
            </relocation>
            <relocation>
              <pattern>com.google.common</pattern>
              <shadedPattern>lastmile.shaded.com.google.common</shadedPattern>
            </relocation>
            <relocation>
              <pattern>com.google.thirdparty</pattern>
              <shadedPattern>lastmile.shaded.com.google.thirdparty</shadedPattern>
            </relocation>
            <relocation>
              <pattern>org.bouncycastle</pattern>
              <shadedPattern>lastmile.shaded.org.bouncycastle</shadedPattern>
            </relocation>
          </relocations>
          <filters>
            <filter>
              <artifact>*:*</artifact>
              <excludes>
                <exclude>META-INF/*.SF</exclude>
                <exclude>META-INF/*.DSA</exclude>
                <exclude>META-INF/*.RSA</exclude>
                <exclude>META-INF/INDEX.LIST</exclude>
                <exclude>META-INF/*.versions.properties</exclude>
                <exclude>META-INF/native*/**</exclude>
                <exclude>META-INF/proguard/**</exclude>
                <exclude>META-INF/services/java.security.Provider</exclude>
                <exclude>META-INF/services/*BlockHound*</exclude>
                <exclude>META-INF/versions/**</exclude>
                <!-- gRPC would try to load their native library, which makes the JVM print warnings. -->
                <exclude>io/grpc/netty/shaded/io/netty/channel/epoll/**</exclude>
                <exclude>lastmile/v1/*Grpc*.class</exclude>
              </excludes>
            </filter>
          </filters>
          <transformers>
            <transformer implementation="org.apache.maven.plugins.shade.resource.ServicesResourceTransformer"/>
          </transformers>
        </configuration>
      </plugin>
      <!--
        The service stubs are for the application's own gRPC, so they join the jar after the relocation.
        Scanners and the SBOM identify a relocated library by its pom.properties. Only Guava brings one, so this adds the others.
      -->
      <plugin>
        <artifactId>maven-antrun-plugin</artifactId>
        <version>3.2.0</version>
        <executions>
          <execution>
            <phase>package</phase>
            <goals>
              <goal>run</goal>
            </goals>
          </execution>
        </executions>
        <configuration>
          <target>
            <property name="metadata" location="${project.build.directory}/shaded-metadata"/>
            <delete dir="${metadata}"/>
            <macrodef name="describe">
              <attribute name="group"/>
              <attribute name="artifact"/>
              <attribute name="version"/>
              <sequential>
                <concat destfile="${metadata}/META-INF/maven/@{group}/@{artifact}/pom.properties" fixlastline="true" eol="lf">
                  <string value="groupId=@{group}"/>
                  <string value="artifactId=@{artifact}"/>
                  <string value="version=@{version}"/>
                </concat>
              </sequential>
            </macrodef>
            <!-- A resolved jar's folder is named after its version. -->
            <macrodef name="describe-resolved">
              <attribute name="group"/>
              <attribute name="artifact"/>
              <sequential>
                <dirname property="@{artifact}.folder" file="${@{group}:@{artifact}:jar}"/>
                <basename property="@{artifact}.version" file="${@{artifact}.folder}"/>
                <describe group="@{group}" artifact="@{artifact}" version="${@{artifact}.version}"/>
              </sequential>
            </macrodef>
            <describe-resolved group="io.grpc" artifact="grpc-api"/>
            <describe-resolved group="io.grpc" artifact="grpc-context"/>
            <describe-resolved group="io.grpc" artifact="grpc-core"/>
            <describe-resolved group="io.grpc" artifact="grpc-netty-shaded"/>
            <describe-resolved group="io.grpc" artifact="grpc-protobuf"/>
            <describe-resolved group="io.grpc" artifact="grpc-protobuf-lite"/>
            <describe-resolved group="io.grpc" artifact="grpc-stub"/>
            <describe-resolved group="io.grpc" artifact="grpc-util"/>
            <describe-resolved group="io.perfmark" artifact="perfmark-api"/>
            <describe-resolved group="org.bouncycastle" artifact="bcpkix-jdk18on"/>
            <describe-resolved group="org.bouncycastle" artifact="bcprov-jdk18on"/>
            <describe-resolved group="org.bouncycastle" artifact="bcutil-jdk18on"/>
            <!-- gRPC's own copy of Netty records the version of one module. All modules share it. -->
            <loadproperties>
              <zipentry zipfile="${io.grpc:grpc-netty-shaded:jar}" name="META-INF/io.grpc.netty.shaded.io.netty.versions.properties"/>
            </loadproperties>
            <describe group="io.netty" artifact="netty-buffer" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-codec-base" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-codec-compression" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-codec-http" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-codec-http2" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-codec-socks" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-common" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-handler" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-handler-proxy" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-resolver" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-transport" version="${netty-common.version}"/>
            <describe group="io.netty" artifact="netty-transport-native-unix-common" version="${netty-common.version}"/>
            <zip destfile="${project.build.directory}/${project.build.finalName}.jar" update="true" filesonly="true"
                basedir="${project.build.outputDirectory}" includes="lastmile/v1/*Grpc*.class" modificationtime="2026-01-01T00:00:00">
              <fileset dir="${metadata}"/>
            </zip>
          </target>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
