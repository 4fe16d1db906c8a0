# In the repository's top directory: docker build -f packaging/docker/Dockerfile -t holdfast .
FROM rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked -p holdfast
RUN python3 -B packaging/licenses.py >THIRD-PARTY-LICENSES

FROM debian:bookworm-slim
RUN groupadd --system --gid 999 holdfast \
 && useradd --system --uid 999 --gid 999 --home-dir /data --shell /usr/sbin/nologin holdfast \
 && install -d -o holdfast -g holdfast /data
COPY --from=build /src/target/dist/holdfast /usr/local/bin/holdfast
COPY --from=build /src/LICENSE /src/THIRD-PARTY-LICENSES /usr/local/share/doc/holdfast/
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 6379

# For another port or for TLS, set this to options of `holdfast cli`, such as "-p 26379".
ENV HEALTHCHECK_OPTIONS=""
# A server replies LOADING until it is ready. The long start period keeps an orchestrator from
# restarting it meanwhile, and ends at the first success.
HEALTHCHECK --interval=5s --timeout=5s --start-period=1h \
  CMD ["sh", "-c", "holdfast cli $HEALTHCHECK_OPTIONS PING | grep -qE '^(PONG|NOAUTH)'"]

ENTRYPOINT ["holdfast"]
CMD ["server"]
