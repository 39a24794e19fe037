<!-- The libraries of SpringApp.java. The caller sets the property `boot` to a version of Spring Boot. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>spellings</groupId>
  <artifactId>spellings</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-web</artifactId>
      <version>${boot}</version>
    </dependency>
  </dependencies>
</project>
