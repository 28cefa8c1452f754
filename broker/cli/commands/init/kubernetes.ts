/** Generates a kustomize overlay for the broker, with a copy of deploy/kubernetes/base to make it self-contained. */

import { readdirSync, readFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { join } from 'node:path';
import { shellPath } from '../../../base/command-hint.ts';
import { WITHOUT_ROOT_PATCH } from '../../broker-files/overlay.ts';
import { type Platform, requireSafePaths } from './platform.ts';
import type { SharedUser } from './shared-user.ts';
import type { ModuleDirectories } from './templates.ts';

/** Names and paths that must match the pod in deploy/kubernetes/base. */
export const POD = {
  namespace: 'lastmile',
  statefulSet: 'lastmile',
  serviceAccount: 'lastmile',
  dnsName: 'lastmile.lastmile.svc',
  workloadApi: 'unix:///run/spiffe/spire-agent.sock',
  identityFiles: {
    certificate: '/run/tls/tls.crt',
    key: '/run/tls/tls.key',
    trustBundle: 'trust-bundle.pem',
  },
  pinFile: '/run/pins/token-a',
  tokenDirectory: '/run/hsm/a',
} as const;

export const KUBECTL = `kubectl --namespace ${POD.namespace}`;

/** OpenShift refuses a CSI volume in a restricted namespace unless its driver has this label. */
export function admitCsiDriver({ isShared, user }: SharedUser): readonly string[] {
  if (isShared !== true || user !== undefined) return [];
  return [
    'kubectl label csidriver csi.spiffe.io security.openshift.io/csi-ephemeral-volume-profile=restricted',
  ];
}

interface OverlayOptions extends SharedUser {
  /** The path of deploy/kubernetes/base in this build. */
  readonly base: string;
  readonly image: string;
  /** The IP addresses and TCP ports that the network policy lets the pod connect to. */
  readonly hsms: readonly { readonly host: string; readonly port: number }[];
  readonly directories: ModuleDirectories;
  /** Without a PIN, the Secret that the pod mounts is empty. */
  readonly hasPin: boolean;
}

export function kubernetesPlatform(
  directory: string,
  { base, image, hsms, directories, hasPin, isShared = false, user }: OverlayOptions,
): Platform {
  requireSafePaths([directory]);
  const apply = `kubectl apply --kustomize ${shellPath(directory)}`;
  const copied = readdirSync(base).map(
    (name) => [`base/${name}`, readFileSync(join(base, name), 'utf8')] as const,
  );
  const patches = {
    ...(isShared && { [WITHOUT_ROOT_PATCH]: withoutRootPatch(user) }),
    ...(directories.length > 0 && { 'hsm-volumes.yaml': volumesPatch(directories, isShared) }),
  };
  return {
    files: {
      ...Object.fromEntries(copied),
      'kustomization.yaml': kustomization(image, Object.keys(patches)),
      ...patches,
      'hsm-egress.yaml': `# Allows egress to the HSMs, in addition to DNS. Add any sinks, witnesses, webhooks, collectors and issuers from lastmile.yaml.
${egressPolicy('lastmile-hsm', hsms)}`,
    },
    placePin: [
      `kubectl create namespace ${POD.namespace}`,
      `${KUBECTL} create secret generic lastmile-pins${hasPin ? ' --from-file=token-a=PIN-FILE' : ''}`,
    ],
    start: [
      `Add the module's client files, if any (they appear in ${POD.tokenDirectory}), start the broker, and forward its ports:`,
      `${KUBECTL} create secret generic lastmile-hsm-client --from-file=HSM-CLIENT-DIRECTORY`,
      ...admitCsiDriver({ isShared, user }),
      apply,
      `${KUBECTL} rollout status statefulset/${POD.statefulSet}`,
      `${KUBECTL} port-forward ${POD.statefulSet}-0 7443 7444 &`,
    ],
    afterEdit: [apply],
    guide: 'docs/guides/install-kubernetes.md',
  };
}

function kustomization(image: string, patches: readonly string[]): string {
  const listed = patches.map((name) => `  - ${name}\n`).join('');
  const [, name, tag, digest] = /^(.+?)(?::([\w.-]+))?(?:@(.+))?$/.exec(image) ?? [];
  const version =
    digest === undefined ? `newTag: ${JSON.stringify(tag ?? 'latest')}` : `digest: ${JSON.stringify(digest)}`;
  return `# Production overlay: see docs/guides/install-kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ${POD.namespace}
bases:
  - base
resources:
  - hsm-egress.yaml
${listed === '' ? '' : `patchesStrategicMerge:\n${listed}`}images:
  - name: lastmile
    newName: ${JSON.stringify(name)}
    ${version}
configMapGenerator:
  - name: lastmile
    files: [lastmile.yaml, policy.yaml]
# The broker reloads changed files. A new ConfigMap name for each change would restart it.
generatorOptions:
  disableNameSuffixHash: true
`;
}

/** Without `user`, the patch removes the base's ids, and the platform must assign `runAsUser` and `fsGroup`. */
function withoutRootPatch(user: SharedUser['user']): string {
  return `# Runs every process as one unprivileged user, as the restricted Pod Security Standard requires.
# See docs/guides/run-without-root.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ${POD.statefulSet}
spec:
  template:
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: ${user?.uid ?? null}
        runAsGroup: ${user?.gid ?? null}
${user === undefined ? '' : `        fsGroup: ${user.gid}\n`}        fsGroupChangePolicy: OnRootMismatch
      initContainers:
        - name: prepare
          command:
            - sh
            - -euc
            - |
              cd /var/lib/lastmile
              if [ -e state ]; then
                echo 'this volume holds the data of a broker that ran as root: see docs/guides/run-without-root.md' >&2
                exit 1
              fi
              # Only root can close the volume's own directory to others, so the broker mounts a subdirectory.
              mkdir -p broker
              # The kubelet may have opened every file to fsGroup. Undo that, the top last, so that an interrupted run
              # is repeated.
              if [ -g broker ]; then
                find broker -mindepth 1 -maxdepth 1 ! -type l -exec chmod -R go=,g-s {} +
              fi
              chmod go=,g-s broker
              for token in $TOKENS; do
                rm -rf "/run/hsm/$token"
                mkdir -m 0700 "/run/hsm/$token"
                cp -RL /run/hsm-client/..data/. "/run/hsm/$token"
              done
          securityContext:
            capabilities: { add: [] }
      containers:
        - name: lastmile
          securityContext:
            capabilities: { add: [] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/lastmile, subPath: broker }
`;
}

/** Keys go on the data volume, which outlives the pod. The worker of the first token has the user id 64010. */
function volumesPatch(directories: ModuleDirectories, isShared: boolean): string {
  const mounts = directories.map(({ path, holdsKeys }, at) => {
    const [name, root] = holdsKeys ? ['data', '/var/lib/lastmile'] : ['tmp', '/tmp'];
    return { name, root, path, subPath: `hsm-${at}` };
  });
  const makePrivate = isShared ? 'chmod -R go=' : 'chown 64010:64010';
  const commands = mounts.map(
    ({ root, subPath }) => `mkdir -p -m 0700 ${root}/${subPath}; ${makePrivate} ${root}/${subPath}`,
  );
  return `# Mounts the directories that the PKCS#11 module writes to. Those on the volume \`data\` hold keys: back them up.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ${POD.statefulSet}
spec:
  template:
    spec:
      initContainers:
        - name: hsm-directories
          image: lastmile
          command: [sh, -euc, "${commands.join('; ')}"]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL]${isShared ? '' : ', add: [CHOWN, DAC_OVERRIDE]'} }
          volumeMounts:
            - { name: data, mountPath: /var/lib/lastmile }
            - { name: tmp, mountPath: /tmp }
      containers:
        - name: lastmile
          volumeMounts:
${mounts.map(({ name, path, subPath }) => `            - { name: ${name}, mountPath: ${path}, subPath: ${subPath} }\n`).join('')}`;
}

/** A peer without a host allows its port at every address. */
export function egressPolicy(
  name: string,
  peers: readonly { readonly host: string | undefined; readonly port: number }[],
): string {
  const rules = peers.map(({ host, port }) => {
    const ports = `ports: [{ protocol: TCP, port: ${port} }]`;
    if (host === undefined) return `\n    - ${ports}`;
    return `\n    - to: [{ ipBlock: { cidr: "${host}/${isIPv6(host) ? 128 : 32}" } }]\n      ${ports}`;
  });
  return `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ${name}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: lastmile
  policyTypes: [Egress]
  egress:${rules.join('') || ' []'}
`;
}
