/**
 * Maps the pods of an overlay to cluster members. All pods share lastmile.yaml, and the Secret `lastmile-members` holds
 * each pod's origin and cluster key.
 */

import { createPrivateKey, generateKeyPairSync } from 'node:crypto';
import { statSync } from 'node:fs';
import { isIP } from 'node:net';
import { resolve } from 'node:path';
import { lastmileLine } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { pemCertificates } from '../../../common/text/pem.ts';
import { parseSecretJson } from '../../../common/text/secret-path.ts';
import { publicKeyText } from '../../../server/cluster/member-key.ts';
import { readPemArgument } from '../../input/files.ts';
import type { CliContext } from '../../shared/context.ts';
import { egressPolicy, POD } from './kubernetes.ts';
import type { DatabaseFlags } from './kubernetes-flags.ts';
import { CONFIG, type OverlayEditor } from './overlay-editor.ts';

interface Member {
  readonly origin: string;
  readonly publicKey: string;
}

export const DEFAULT_REPLICAS = 3;
const PATCH = 'members.yaml';
const OPERATOR = 'client/operator.json';

export const podName = (ordinal: number): string => `${POD.statefulSet}-${ordinal}`;
export const originFile = (pod: string): string => `secrets/members/${pod}.origin`;
export const keyFile = (pod: string): string => `secrets/members/${pod}.key`;
/** The local port to which an operator forwards a pod's control listener. */
const controlPort = (ordinal: number): number => 7444 + 10 * ordinal;

export const newMemberKey = (): string =>
  generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();

export const publicKeyIn = (pem: string): string => publicKeyText(createPrivateKey(pem));

/** @throws CliError unless `path` is a regular file */
export function requireFile(option: string, path: string): string {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() === true) return path;
  throw new CliError(EXIT.usage, `${option}: ${path} is not a file`);
}

/** The file goes into a ConfigMap, so it must hold nothing secret. */
export async function readCertificates(context: CliContext, option: string, file: string): Promise<string> {
  const text = await readPemArgument(context, file, 512 * 1024);
  if (text.includes('PRIVATE KEY')) {
    throw new CliError(EXIT.usage, `${option}: ${file} contains a private key: give only the certificates`);
  }
  if (!text.trimStart().startsWith('{') && pemCertificates([text], 'serverAuth').blocks.length === 0) {
    throw new CliError(EXIT.usage, `${option}: ${file} contains no PEM certificate`);
  }
  return text;
}

/** Keeps a second pod from running as a separate broker under the first one's origin. */
export function limitToOnePod(overlay: OverlayEditor): void {
  const found = lastmileLine`cluster found`;
  const script = `if [ "$POD" != ${podName(0)} ]; then
  echo "$POD cannot run: this overlay has one broker and no database. Scale back to 1, then run '${found}'." >&2
  exit 1
fi`;
  overlay.addPatch(PATCH, statefulSetPatch(1, script, []));
}

/** Turns the overlay of one broker into that of a cluster, which the first pod founds from its state. */
export async function foundCluster(
  context: CliContext,
  overlay: OverlayEditor,
  { replicas = DEFAULT_REPLICAS, database: hosts, databasePasswordFile, databaseCa }: DatabaseFlags,
): Promise<void> {
  if (hosts.length === 0 || databasePasswordFile === undefined) {
    throw new CliError(EXIT.usage, 'a cluster needs --database and --database-password-file', {
      advice: 'prepare PostgreSQL as in docs/guides/cluster.md',
    });
  }
  if (replicas > 32) throw new CliError(EXIT.usage, '--replicas must be at most 32');
  const password = requireFile('--database-password-file', resolve(context.cwd, databasePasswordFile));
  overlay.copy('secrets/database/password', password);
  if (databaseCa !== undefined) {
    overlay.addToConfigMap('database-ca.pem', await readCertificates(context, '--database-ca', databaseCa));
  }

  const { origin: founder } = overlay.config().audit;
  const members = Array.from({ length: replicas }, (_, ordinal) => {
    const pod = podName(ordinal);
    const origin = nthOrigin(founder, ordinal);
    // An interrupted run may have created the key.
    const key = overlay.has(keyFile(pod)) ? overlay.read(keyFile(pod)) : newMemberKey();
    overlay.set(keyFile(pod), key);
    overlay.set(originFile(pod), `${origin}\n`);
    return { origin, publicKey: publicKeyIn(key) };
  });
  overlay.edit(CONFIG, ['audit', 'origin'], '/run/member/origin', 'origin_file');
  const database = {
    hosts,
    ...(databaseCa !== undefined && { ca: 'database-ca.pem' }),
    password: { file: '/run/database/password' },
  };
  overlay.edit(CONFIG, ['cluster'], { name: 'production', key: '/run/member/key', members: [], database });
  setMembers(overlay, members);
  const servers = overlay.config().cluster?.database.hosts ?? [];
  const addresses = servers.map(({ host, port }) => ({ host: isIP(host) === 0 ? undefined : host, port }));
  overlay.addResource(
    'database-egress.yaml',
    `# Allows egress to PostgreSQL. A network policy cannot name a host, so a server that has a name is limited by port only.
${egressPolicy('lastmile-database', addresses)}`,
  );
  overlay.addPatch(PATCH, clusterPatch(replicas));
  overlay.addPatch('disruption-budget.yaml', BUDGET);
  setReplicas(overlay, replicas);
  overlay.listSecrets();
}

/** Counts on from the number at the end of the founder's origin, if it has one. */
function nthOrigin(founder: string, ordinal: number): string {
  if (ordinal === 0) return founder;
  const [, stem, number] = /^(.*\/)(\d{1,6})$/.exec(founder) ?? [];
  return stem === undefined ? `${founder}/${ordinal + 1}` : `${stem}${Number(number) + ordinal}`;
}

export function setMembers(overlay: OverlayEditor, members: readonly Member[], addedAt?: number): void {
  const entries = members.map(({ origin, publicKey }) => ({ origin, public_key: publicKey }));
  overlay.edit(CONFIG, ['cluster', 'members'], entries);
  if (addedAt !== undefined) overlay.edit(CONFIG, ['cluster', 'added_at'], addedAt);
}

/** Also lists each pod's forwarded port in the operator's profile, unless the user has listed other addresses. */
export function setReplicas(overlay: OverlayEditor, replicas: number): void {
  overlay.edit(PATCH, ['spec', 'replicas'], replicas);
  if (!overlay.has(OPERATOR)) return;
  const profile = parseSecretJson(overlay.read(OPERATOR)) as { controls?: readonly string[] };
  const forwarded = (ordinal: number): string => `127.0.0.1:${controlPort(ordinal)}`;
  if (profile.controls?.some((address, ordinal) => address !== forwarded(ordinal))) return;
  const controls = Array.from({ length: replicas }, (_, ordinal) => forwarded(ordinal));
  overlay.set(OPERATOR, `${JSON.stringify({ ...profile, controls }, null, 2)}\n`);
}

function clusterPatch(replicas: number): string {
  const add = lastmileLine`cluster add --pod POD --reason TEXT --instance OVERLAY`.replace('POD', '$POD');
  const script = `if [ ! -e "/run/members/$POD.key" ]; then
  echo "$POD is not a member, and scaling adds none. Scale back, or run '${add}' and apply the overlay." >&2
  exit 1
fi
install -m 0400 "/run/members/$POD.origin" /run/member/origin
install -m 0400 "/run/members/$POD.key" /run/member/key`;
  const mounts = [
    '{ name: members, mountPath: /run/members, readOnly: true }',
    '{ name: member, mountPath: /run/member }',
  ];
  return `${statefulSetPatch(replicas, script, mounts)}      containers:
        - name: lastmile
          # The broker sees only its own origin and key.
          volumeMounts:
            - { name: member, mountPath: /run/member, readOnly: true }
            - { name: database, mountPath: /run/database, readOnly: true }
      volumes:
        - name: members
          secret: { secretName: lastmile-members, defaultMode: 256 } # 0400
        - name: member
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        - name: database
          secret: { secretName: lastmile-database, defaultMode: 256 }
      # Brokers share a node only if there are fewer nodes than brokers.
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector: { matchLabels: { app.kubernetes.io/name: lastmile } }
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: { app.kubernetes.io/name: lastmile } }
`;
}

function statefulSetPatch(replicas: number, script: string, mounts: readonly string[]): string {
  return `# Scaling adds or removes no broker. The commands that change the members also set \`replicas\`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ${POD.statefulSet}
spec:
  replicas: ${replicas}
  template:
    spec:
      initContainers:
        - name: member
          image: lastmile
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          command:
            - sh
            - -euc
            - |
${script.replace(/^/gm, ' '.repeat(14))}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 64Mi }
          volumeMounts: [${mounts.join(', ')}]
`;
}

const BUDGET = `# A cluster can lose one broker to a node drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lastmile
spec:
  maxUnavailable: 1
`;
