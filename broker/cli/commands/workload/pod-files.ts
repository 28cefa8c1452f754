/** Generates what a pod needs to connect with its service account: `workloads/NAME` in the overlay. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { formatYaml } from '../../../../policy/source/edit.ts';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { shellPath } from '../../../base/command-hint.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { pemCertificates } from '../../../common/text/pem.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import { readPemSourceSync, shownPath } from '../../../common/text/secret-path.ts';
import { applyPodFilesCommand, type Overlay, WITHOUT_ROOT_PATCH } from '../../broker-files/overlay.ts';
import { json } from '../../shared/output.ts';
import { type Files, missingFiles } from '../../shared/write-files.ts';

interface PodClient {
  readonly name: string;
  /** NAMESPACE/ACCOUNT. */
  readonly serviceAccount: string;
  readonly audience: string;
  readonly profile: object;
  readonly trustBundle: string;
}

/** The kustomization omits this file, because deleting its namespace would delete everything in it. */
const ACCOUNT_FILE = 'account.yaml';
const INSTANCE = '/var/run/lastmile';
const KEY_DIRECTORY = '/var/run/lastmile-key';

const podDirectory = ({ directory }: Overlay, name: string): string => join(directory, 'workloads', name);

export const serviceAddress = ({ namespace }: Overlay): string => `lastmile.${namespace}.svc:7443`;

export function podSteps(overlay: Overlay, name: string): string[] {
  const directory = podDirectory(overlay, name);
  return [
    `kubectl apply --server-side --field-manager lastmile --filename ${shellPath(join(directory, ACCOUNT_FILE))}`,
    applyPodFilesCommand(directory),
    `give your pod the variables and volumes of ${join(directory, 'pod.yaml')}`,
  ];
}

/** Returns the files that do not exist yet. @throws CliError if the existing ones are for another account */
export function podFiles(overlay: Overlay, client: PodClient): Files {
  const { name, profile, trustBundle } = client;
  const [namespace = '', account = ''] = client.serviceAccount.split('/');
  const at = (file: string): string => join(podDirectory(overlay, name), file);
  const { blocks } = pemCertificates([readPemSourceSync(trustBundle)]);
  if (blocks.length === 0) {
    throw new CliError(EXIT.usage, `${shownPath(trustBundle)} has no PEM certificates`);
  }
  const resources = [
    {
      apiVersion: 'v1',
      kind: 'Namespace',
      metadata: { name: namespace, labels: { 'lastmile/client': 'true' } },
    },
    { apiVersion: 'v1', kind: 'ServiceAccount', metadata: { name: account, namespace } },
  ];
  const kustomization = {
    apiVersion: 'kustomize.config.k8s.io/v1beta1',
    kind: 'Kustomization',
    configMapGenerator: [{ name: `lastmile-${name}`, namespace, files: ['profile.json', 'bundle.pem'] }],
    generatorOptions: { disableNameSuffixHash: true },
  };
  const editable: Files = [
    [at('bundle.pem'), blocks.map((block) => `${block.trim()}\n`).join('')],
    [
      at('profile.json'),
      json({ ...profile, trustBundle: 'bundle.pem', key: `${KEY_DIRECTORY}/${name}.key` }),
    ],
    [at('pod.yaml'), formatYaml(examplePod(overlay, client, namespace, account))],
    [at('kustomization.yaml'), formatYaml(kustomization)],
  ];
  return [
    ...missingFiles([[at(ACCOUNT_FILE), resources.map(formatYaml).join('---\n')]]),
    ...editable.filter(([file]) => !existsSync(file)),
  ];
}

/** Where the broker may not be root, neither may the example. Returns the broker's pod security context in that case. */
function unprivilegedContext(directory: string): object | undefined {
  const file = join(directory, WITHOUT_ROOT_PATCH);
  if (!existsSync(file)) return undefined;
  const parsed = parseYamlSource(readTextSync(file));
  if (!parsed.ok) throw new CliError(EXIT.usage, `${file} is not valid YAML: ${parsed.issues[0]?.message}`);
  const patch = parsed.source.value as {
    spec?: { template?: { spec?: { securityContext?: object } } };
  } | null;
  const fields = Object.entries(patch?.spec?.template?.spec?.securityContext ?? {});
  return {
    ...Object.fromEntries(fields.filter(([, value]) => value !== null)),
    seccompProfile: { type: 'RuntimeDefault' },
  };
}

function examplePod(
  { image, directory }: Overlay,
  { name, audience }: PodClient,
  namespace: string,
  account: string,
): object {
  const items = [
    { key: 'profile.json', path: `client/${name}.json` },
    { key: 'bundle.pem', path: 'bundle.pem' },
  ];
  const sources = [
    { serviceAccountToken: { path: 'token', audience, expirationSeconds: 600 } },
    { configMap: { name: `lastmile-${name}`, items } },
  ];
  const securityContext = unprivilegedContext(directory);
  const container = {
    name: 'app',
    image,
    command: ['sleep', 'infinity'],
    env: [
      { name: 'LASTMILE_INSTANCE', value: INSTANCE },
      { name: 'LASTMILE_AS', value: name },
    ],
    ...(securityContext && {
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
    }),
    volumeMounts: [
      { name: 'lastmile', mountPath: INSTANCE, readOnly: true },
      { name: 'lastmile-key', mountPath: KEY_DIRECTORY },
    ],
  };
  const volumes = [
    { name: 'lastmile', projected: { sources } },
    { name: 'lastmile-key', emptyDir: { medium: 'Memory' } },
  ];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace },
    spec: {
      serviceAccountName: account,
      ...(securityContext && { securityContext }),
      containers: [container],
      volumes,
    },
  };
}
