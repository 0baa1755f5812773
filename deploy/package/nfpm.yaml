# The .deb and the .rpm. deploy/release runs nFPM in an unpacked archive that also has the files of this directory.
name: sluice
arch: ${ARCH}
version: ${VERSION}
maintainer: ${MAINTAINER}
section: net
priority: optional
license: Apache-2.0
description: |
  cluster node for API authentication and rate limits
  Sluice checks access tokens and API keys, and enforces rate limits, on any
  node of a cluster and without a central store.
recommends: [ca-certificates]
contents:
  - { src: sluice, dst: /usr/bin/sluice }
  - { dst: /etc/sluice, type: dir }
  - { dst: /usr/share/sluice, type: dir }
  - { dst: /usr/share/doc/sluice, type: dir }
  - { src: sluice.service, dst: /usr/lib/systemd/system/sluice.service }
  - { src: sluice.logrotate, dst: /etc/logrotate.d/sluice, type: config|noreplace }
  - { src: cluster.example.toml, dst: /usr/share/sluice/cluster.example.toml }
  - { src: alerts.yml, dst: /usr/share/sluice/alerts.yml }
  - { src: dashboard.json, dst: /usr/share/sluice/dashboard.json }
  - { src: completions/sluice.bash, dst: /usr/share/bash-completion/completions/sluice }
  - { src: completions/sluice.fish, dst: /usr/share/fish/vendor_completions.d/sluice.fish }
  - { src: completions/sluice.zsh, dst: /usr/share/zsh/vendor-completions/_sluice, packager: deb }
  - { src: completions/sluice.zsh, dst: /usr/share/zsh/site-functions/_sluice, packager: rpm }
  - { src: examples, dst: /usr/share/sluice/examples, type: tree }
  # The manual links to these.
  - { src: ../../sluice/examples, dst: /usr/share/doc/sluice/examples, type: symlink }
  - { src: ../../sluice/cluster.example.toml, dst: /usr/share/doc/sluice/cluster.example.toml, type: symlink }
  - { src: README.md, dst: /usr/share/doc/sluice/README.md }
  - { src: SECURITY.md, dst: /usr/share/doc/sluice/SECURITY.md }
  - { src: CHANGELOG.md, dst: /usr/share/doc/sluice/CHANGELOG.md }
  - { src: docs, dst: /usr/share/doc/sluice/docs, type: tree }
  - { src: THIRD_PARTY, dst: /usr/share/doc/sluice/THIRD_PARTY }
  - { src: LICENSE, dst: /usr/share/doc/sluice/LICENSE, packager: rpm, type: license }
  - { src: copyright, dst: /usr/share/doc/sluice/LICENSE, packager: deb, type: symlink }
  - { src: copyright, dst: /usr/share/doc/sluice/copyright, packager: deb }
  - { src: changelog.gz, dst: /usr/share/doc/sluice/changelog.gz, packager: deb }
  - { src: lintian-overrides, dst: /usr/share/lintian/overrides/sluice, packager: deb }
scripts: { postinstall: postinstall, preremove: preremove, postremove: postremove }
overrides:
  deb: { depends: [passwd, procps] } # useradd, and kill for the unit's reload
  rpm: { depends: [/usr/sbin/useradd, /usr/bin/kill] }
rpm: { buildhost: reproducible }
