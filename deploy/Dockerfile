# syntax=docker/dockerfile:1
# A static binary, a user that is not root, and nothing else but certificates to reach OAuth providers with.
#
#     docker build -f deploy/Dockerfile -t sluice .
#
# docs/operate/install.md#containers shows how to run it. deploy/package/image.json has the same settings for deploy/release.

FROM golang:1.27.3-bookworm AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -ldflags="-s -w" -o /out/sluice ./cmd/sluice
RUN install -d -o 65532 -g 65532 -m 700 /out/data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/sluice /usr/local/bin/sluice
COPY --from=build --chown=65532:65532 /out/data /var/lib/sluice
# A new named volume takes its owner from this directory.
COPY --from=build --chown=65532:65532 /out/data /var/backups/sluice
USER 65532:65532
VOLUME /var/lib/sluice
# Temporary files go to the volume, so that the root can be read-only. The last variable gives commands the defaults for a container.
ENV PATH=/usr/local/bin TMPDIR=/var/lib/sluice IN_SLUICE_IMAGE=1
# Clients, peers and gossip (TCP and UDP). The admin listener is left out, so that -P does not publish it.
EXPOSE 8080 7100 7101 7101/udp
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/sluice"]
CMD ["node"]
