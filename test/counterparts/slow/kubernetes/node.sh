#!/usr/bin/env bash
# Runs a control plane and one node until stdin closes. Only namespaces.sh may start it: it replaces mounts.
# The network namespace has no route out. Each program logs to DIRECTORY/logs.
#
# Usage: bash node.sh DIRECTORY     CNI_PLUGINS names the directory of the network plug-ins
set -euo pipefail
here="$(dirname "${BASH_SOURCE[0]}")"
place="$1"
address=10.244.0.1
export KUBECONFIG="$place/kubeconfig" HOME="$place"
daemons=()

give_up() { echo "node: $*" >&2; exit 1; }

start() {
  "$@" </dev/null >"$place/logs/$1" 2>&1 &
  daemons+=("$!")
}

# Repeats a command until it succeeds. The deadline only ends a hang.
await() {
  local pid deadline=$((SECONDS + 600))
  until "$@" >"$place/logs/await" 2>&1; do
    for pid in "${daemons[@]}"; do
      kill -0 "$pid" 2>/dev/null || give_up "a program has exited:"$'\n'"$(tail -n 5 "$place"/logs/*)"
    done
    if [ "$SECONDS" -gt "$deadline" ]; then give_up "timed out on \`$*\`:"$'\n'"$(tail -n 5 "$place"/logs/*)"; fi
    sleep 1
  done
}

isolate_files() {
  local directory
  for directory in /etc /var/lib /var/log; do
    install -d -m 0755 "layers$directory"/{upper,work}
  done
  printf '127.0.0.1 localhost\n%s node\n' "$address" >layers/etc/upper/hosts
  touch layers/etc/upper/resolv.conf
  for directory in /etc /var/lib /var/log; do
    mount -t overlay node "$directory" \
      -o "lowerdir=$directory,upperdir=$PWD/layers$directory/upper,workdir=$PWD/layers$directory/work"
  done
  mount -t tmpfs -o mode=0755 node /run
  touch /run/lastmile-node
  if [ -e /dev/kmsg ]; then mount --bind /dev/null /dev/kmsg; fi
}

mount_cgroups() {
  local controllers
  mount -t sysfs -o ro node /sys
  if ! grep -qv '^0::' /proc/self/cgroup; then
    mount -t cgroup2 node /sys/fs/cgroup
    mkdir /sys/fs/cgroup/daemons
    echo 0 >/sys/fs/cgroup/daemons/cgroup.procs
    sed 's/[^ ]\+/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
    return
  fi
  mount -t tmpfs -o mode=0755 node /sys/fs/cgroup
  for controllers in $(cut -d : -f 2 /proc/self/cgroup); do
    mount --mkdir -t cgroup -o "${controllers/#name=/none,name=}" node "/sys/fs/cgroup/${controllers#name=}"
  done
}

# The kubelet would change these settings for the whole machine, so it reads files that already have its values.
# All other settings are read-only, except those of the node's own network.
protect_sysctls() {
  local setting
  mount --bind /proc/sys/net /proc/sys/net
  mount --rbind /proc/sys /proc/sys
  mount -o remount,bind,ro /proc/sys
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    install -D -m 0644 /dev/stdin "sysctls/${setting%=*}" <<<"${setting#*=}"
    mount --bind "sysctls/${setting%=*}" "/proc/sys/${setting%=*}"
  done
}

create_network() {
  hostname node
  ip link set lo up
  # A fixed MAC address: otherwise the bridge's would change as pods come and go.
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  ip address add "$address/24" dev cni0
  ip link set cni0 up
  ip route add 10.96.0.0/24 dev cni0
  install -D /dev/stdin cni/pods.conflist <<END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "subnet": "10.244.0.0/24", "routes": [{ "dst": "0.0.0.0/0" }] } }] }
END
}

start_containerd() {
  # Every container gets DIRECTORY/shared as /hsm. The template's limit of 1024 open files is not Kubernetes' default.
  ctr oci spec | jq --arg source "$place/shared" \
    'del(.process.rlimits) | .mounts += [{ destination: "/hsm", type: "bind", $source, options: ["rbind"] }]' >container.json
  cat >containerd.toml <<END
version = 2
root = "$PWD/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
base_runtime_spec = "$PWD/container.json"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$CNI_PLUGINS"
conf_dir = "$PWD/cni"
END
  start containerd --config containerd.toml
}

# Builds the image that holds a pod's namespaces, in the format of `docker save`.
import_pause_image() {
  mkdir pause
  gcc -static -x c -o pause/pause - <<'END'
#include <signal.h>
#include <unistd.h>
int main(void) { signal(SIGTERM, _exit); signal(SIGCHLD, SIG_IGN); for (;;) pause(); }
END
  tar -C pause -cf pause/layer.tar pause
  cat >pause/config.json <<END
{ "os": "linux", "architecture": "$(dpkg --print-architecture)", "config": { "Entrypoint": ["/pause"] },
  "rootfs": { "type": "layers", "diff_ids": ["sha256:$(sha256sum <pause/layer.tar | cut -c -64)"] } }
END
  echo '[{ "Config": "config.json", "RepoTags": ["pause:1"], "Layers": ["layer.tar"] }]' >pause/manifest.json
  tar -C pause -cf pause.tar manifest.json config.json layer.tar
  await ctr --namespace k8s.io images import pause.tar
}

start_control_plane() {
  local token
  token="$(openssl rand -hex 16)"
  echo "$token,admin,1,system:masters" >tokens.csv
  openssl genrsa -out service-accounts.key 2048 2>/dev/null
  cat >"$KUBECONFIG" <<END
{ "clusters": [{ "name": "test", "cluster": { "server": "https://$address:6443", "certificate-authority": "$PWD/certs/apiserver.crt" } }],
  "users": [{ "name": "test", "user": { "token": "$token" } }],
  "contexts": [{ "name": "test", "context": { "cluster": "test", "user": "test" } }], "current-context": "test" }
END
  start etcd --data-dir etcd --unsafe-no-fsync
  start kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address "$address" --advertise-address "$address" \
    --cert-dir certs --token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/24 \
    --service-account-key-file service-accounts.key --service-account-signing-key-file service-accounts.key \
    --service-account-issuer https://kubernetes.default.svc.cluster.local --kubelet-preferred-address-types InternalIP \
    --feature-gates MutatingAdmissionPolicy=true --runtime-config admissionregistration.k8s.io/v1beta1=true
  await kubectl get --raw /readyz
  # The grace period keeps a busy machine from marking the node as lost.
  start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --service-account-private-key-file service-accounts.key --root-ca-file certs/apiserver.crt --node-monitor-grace-period 1h
  start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

start_node() {
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $address
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
cgroupDriver: cgroupfs
clusterDNS: [$address]
clusterDomain: cluster.local
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
evictionHard: { memory.available: 10Mi }
failSwapOn: false
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
oomScoreAdj: 0
resolvConf: ""
syncFrequency: 10s
volumePluginDir: $PWD/plugins
END
  start kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --root-dir "$PWD/kubelet" --node-ip "$address"
  # The size of the connection table is a setting of the whole machine. With --masquerade-all, Services work
  # without the module br_netfilter.
  start kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode iptables --cluster-cidr 10.244.0.0/24 \
    --masquerade-all --conntrack-max-per-core 0 --oom-score-adj 0
  start node "$here/dns.ts" "$address"
}

# Prints local volumes for the default storage class. They are world-writable, as some provisioners make them.
volumes() {
  local number
  for number in {0..31}; do
    mkdir -m 0777 "$place/volumes/local-$number"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: { name: local-$number }
spec:
  storageClassName: local
  accessModes: [ReadWriteOnce]
  capacity: { storage: 100Gi }
  local: { path: "$place/volumes/local-$number" }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/os, operator: Exists }] }] } }
END
  done
}

if [ "$$" -ne 1 ]; then give_up 'run namespaces.sh instead: nothing was tried'; fi
mkdir -m 0755 "$place"/{logs,node,shared,volumes}
cd "$place/node"
isolate_files
mount_cgroups
protect_sysctls
# The kubelet needs shared mounts. They were private until now, so nothing propagates to the machine.
mount --make-rshared /
create_network
start_containerd
import_pause_image
start_control_plane
start_node
{ cat "$here/cluster.yaml" && volumes; } | kubectl create --filename - >/dev/null
await kubectl wait --for condition=Ready node/node
await kubectl get serviceaccount default
# Pod anti-affinity ignores a node without this label, so one node can run three brokers.
kubectl label node node kubernetes.io/hostname- >/dev/null
echo ready
cat >/dev/null
