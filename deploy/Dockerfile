# docker build -f deploy/Dockerfile -t shoal .
# docker run --rm -p 127.0.0.1:18083:18083 shoal dev --demo --http-host 0.0.0.0
#
# docs/reference/install.md runs a node. Without --allow-anonymous it wants to know who may connect. Say that
# and all else in a file of your own, mounted in place of /etc/shoal/shoal.yaml.
# Go compiles for other processors itself, so an image for several needs no emulator.
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION
ARG TARGETARCH
RUN CGO_ENABLED=0 GOARCH=$TARGETARCH go build -trimpath -ldflags "-s -w -X main.version=${VERSION}" -o /out/shoal ./cmd/shoal \
 && mkdir -p /out/root/data /out/root/run/shoal && chmod 0770 /out/root/data /out/root/run/shoal \
 && mkdir -m 1777 /out/root/tmp

# Nothing but the program: no shell, no package to patch. The authorities are for back ends
# that know the clients.
FROM scratch
COPY --from=build /out/shoal /shoal
COPY LICENSE NOTICE /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
# Group 0 may write to /data, because OpenShift runs images with that group and any user id.
# A volume at /run/shoal can hold the socket of a fencing agent.
# The parent is copied: COPY keeps the mode of a directory only below its source.
COPY --from=build --chown=65532:0 /out/root/ /
COPY deploy/shoal.yaml /etc/shoal/shoal.yaml
USER 65532:65532
# Defaults only: a mount may hide the file, and a file of the user's may name another directory.
ENV SHOAL_DEFAULT_CONFIG=/etc/shoal/shoal.yaml
ENV SHOAL_DEFAULT_DATA_DIR=/data
VOLUME /data
# Not the ports between nodes: docker run -P would publish them.
EXPOSE 1883 18083
ENTRYPOINT ["/shoal"]
CMD ["serve"]
