# The machines of the check have no package index, so the image has the packages that the Django project requires.
FROM debian:bookworm-slim
RUN install-packages python3 python-is-python3
COPY site-packages /usr/local/lib/python3.11/dist-packages
RUN mv /usr/local/lib/python3.11/dist-packages/bin/* /usr/local/bin && sed -i '1s|.*|#!/usr/bin/python3|' /usr/local/bin/*
ENV LANG=C.UTF-8
CMD ["python3"]
