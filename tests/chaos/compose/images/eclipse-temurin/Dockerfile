FROM debian:bookworm-slim
RUN mkdir -p /usr/share/man/man1 && install-packages openjdk-17-jre-headless wget
ENV LANG=C.UTF-8
