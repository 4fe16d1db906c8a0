# In the repository's top directory: docker build -f packaging/docker/Dockerfile -t holdfast .
# packaging/image builds the same image without Docker. It reads the last stage of this file.
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
RUN python3 -B packaging/image --root /image

FROM scratch
COPY --from=build /image /
# Numeric, so that Kubernetes can verify runAsNonRoot. The official images use the same ID.
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379
ENV PATH=/usr/local/bin:/bin

# For another port or for TLS, set this to options of `holdfast cli`, such as "-p 26379".
ENV HEALTHCHECK_OPTIONS=""
# A server replies LOADING until it is ready. The long start period keeps an orchestrator from
# restarting it meanwhile, and ends at the first success.
HEALTHCHECK --interval=5s --timeout=5s --start-period=3600s \
  CMD ["sh", "-c", "case $(holdfast cli $HEALTHCHECK_OPTIONS PING) in PONG | NOAUTH*) ;; *) exit 1 ;; esac"]

ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["server"]
