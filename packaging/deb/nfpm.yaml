# The Debian package. packaging/build runs nfpm in a directory that holds the content of the Linux archive.
name: weida
arch: ${WEIDA_ARCH}
version: ${WEIDA_VERSION}
section: net
priority: optional
maintainer: The weida project
license: Apache-2.0
description: |
  message broker whose acknowledgement is evidence
  This package has the node, the command line, and a systemd unit.
depends:
  - init-system-helpers
  - passwd
  - ${WEIDA_LIBC}
# Connectors verify other brokers with these certificates.
recommends:
  - ca-certificates
umask: 0o022
contents:
  - {src: weida, dst: /usr/bin/weida}
  - {src: packaging/deb/weida.service, dst: /lib/systemd/system/weida.service}
  - {src: packaging/deb/prepare-config, dst: /usr/lib/weida/prepare-config, file_info: {mode: 0o755}}
  - {src: packaging/deb/sysctl.conf, dst: /usr/lib/sysctl.d/30-weida.conf}
  - {dst: /etc/weida, type: dir, file_info: {mode: 0o750}}
  - {src: LICENSE, dst: /usr/share/doc/weida/copyright}
  - {src: LICENSE, dst: /usr/share/doc/weida/LICENSE}
  - {src: CONTRIBUTING.md, dst: /usr/share/doc/weida/CONTRIBUTING.md}
  - {src: SECURITY.md, dst: /usr/share/doc/weida/SECURITY.md}
  - {src: README.md, dst: /usr/share/doc/weida/README.md}
  - {src: CHANGELOG.md, dst: /usr/share/doc/weida/CHANGELOG.md}
  - {src: STORE.md, dst: /usr/share/doc/weida/STORE.md}
  - {src: docs, dst: /usr/share/doc/weida/docs, type: tree}
  - {src: packaging/monitoring, dst: /usr/share/weida/monitoring, type: tree}
scripts:
  postinstall: packaging/deb/postinst
  preremove: packaging/deb/prerm
  postremove: packaging/deb/postrm
