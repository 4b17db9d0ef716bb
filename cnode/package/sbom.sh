#!/bin/sh
# sbom.sh: what is inside the static program, as an SPDX 2.3 document: each library with its version and source package, as
# the machine that builds it has them installed.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
version=$("$root/cnode/package/version.sh")
when=$("$root/cnode/package/source_date.sh" +%Y-%m-%dT%H:%M:%SZ)
revision=$(git --git-dir="$root/.git" rev-parse HEAD 2>/dev/null) || revision=$when
boost=$(dpkg-query -S /usr/include/boost/version.hpp 2>/dev/null | cut -d: -f1)
cat <<SPDX
SPDXVersion: SPDX-2.3
DataLicense: CC0-1.0
SPDXID: SPDXRef-DOCUMENT
DocumentName: remora-$version
DocumentNamespace: https://spdx.org/spdxdocs/remora-$version-$revision
Creator: Tool: remora-sbom.sh
Created: $when

PackageName: remora
SPDXID: SPDXRef-remora
PackageVersion: $version
PackageDownloadLocation: NOASSERTION
FilesAnalyzed: false
PackageLicenseConcluded: Apache-2.0
PackageLicenseDeclared: Apache-2.0
PackageCopyrightText: NOASSERTION
Relationship: SPDXRef-DOCUMENT DESCRIBES SPDXRef-remora
SPDX
while read -r package licence; do
  found=$(dpkg-query -W -f '${source:Version}' "$package" 2>/dev/null) || found=
  if [ -n "$found" ]; then
    name=$(dpkg-query -W -f '${source:Package}' "$package")
    origin="ExternalRef: PACKAGE-MANAGER purl pkg:deb/debian/$name@$(echo "$found" | sed 's/:/%3A/; s/+/%2B/g')"
  else
    name=${package%-dev}
    origin="PackageComment: <text>It did not come from a Debian package.</text>"
  fi
  cat <<SPDX

PackageName: $name
SPDXID: SPDXRef-$(echo "$name" | tr -c 'A-Za-z0-9.\n' -)
PackageVersion: ${found:-NOASSERTION}
PackageDownloadLocation: NOASSERTION
FilesAnalyzed: false
PackageLicenseConcluded: NOASSERTION
PackageLicenseDeclared: $licence
PackageCopyrightText: NOASSERTION
$origin
Relationship: SPDXRef-remora STATIC_LINK SPDXRef-$(echo "$name" | tr -c 'A-Za-z0-9.\n' -)
SPDX
done <<LIBRARIES
${boost:-libboost-dev} BSL-1.0
libfmt-dev MIT
libspdlog-dev MIT
libssl-dev Apache-2.0
libc-ares-dev MIT
libpq-dev PostgreSQL
libcli11-dev BSD-3-Clause
libtomlplusplus-dev MIT
erlang-dev Apache-2.0
libc6-dev LGPL-2.1-or-later
libstdc++-$(g++ -dumpversion)-dev GPL-3.0-or-later WITH GCC-exception-3.1
LIBRARIES
