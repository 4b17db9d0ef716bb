#!/bin/sh
# manifests.sh: the examples for Kubernetes are valid.
set -eu
cd "$(dirname "$0")/../.."
project=build/manifests
mkdir -p $project
cp test/support/manifests.mjs $project
npm install --silent --no-save --prefix $project kubernetes-models@5.1.0 yaml@2.9.1
node $project/manifests.mjs cnode/package/kubernetes/*.yaml
