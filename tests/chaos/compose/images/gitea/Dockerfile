FROM debian:bookworm-slim
RUN install-packages git openssh-server s6 && rm /etc/ssh/ssh_host_* \
 && groupadd -g 1000 git && useradd -u 1000 -g git -d /data/git -s /bin/bash -p '*' git
COPY --chmod=755 root /
COPY gitea /usr/local/bin/
ENV USER=git GITEA_CUSTOM=/data/gitea GITEA_WORK_DIR=/data/gitea
VOLUME /data
EXPOSE 22 3000
ENTRYPOINT ["/usr/bin/entrypoint"]
CMD ["/usr/bin/s6-svscan", "/etc/s6"]
