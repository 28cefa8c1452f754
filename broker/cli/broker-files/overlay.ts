/** Reads and extends the kustomize overlay that `init --for kubernetes` wrote. */

import { existsSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { z } from 'zod';
import { setYamlValue } from '../../../policy/source/edit.ts';
import { parseYamlSource } from '../../../policy/source/source.ts';
import { shellPath, shellWord } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { replaceFile } from '../../common/fs/replace-file.ts';
import { readTextSync } from '../../common/text/read-file.ts';

/** The patch that `init --user` adds to an overlay. */
export const WITHOUT_ROOT_PATCH = 'without-root.yaml';

export interface Overlay {
  readonly directory: string;
  readonly namespace: string;
  readonly image: string;
  /** The files that the pod finds beside lastmile.yaml. */
  readonly files: readonly string[];
  /** The position of their ConfigMap in `configMapGenerator`. */
  readonly generator: number;
}

const kustomizationSchema = z.object({
  namespace: z.string().default('lastmile'),
  configMapGenerator: z.array(z.object({ files: z.array(z.string()).default([]) })).default([]),
  images: z
    .array(z.object({ newName: z.string(), newTag: z.coerce.string(), digest: z.string() }).partial())
    .default([]),
});

/** The pod's mount of the Secret that is generated from `secrets/tls`. */
const TLS_MOUNT = '/run/tls';

const kustomizationOf = (directory: string): string => join(directory, 'kustomization.yaml');

/** Returns undefined unless a kustomization in `directory` deploys its lastmile.yaml. */
export function readOverlay(directory: string): Overlay | undefined {
  const file = kustomizationOf(directory);
  return existsSync(file) ? parseOverlay(directory, readTextSync(file)) : undefined;
}

function parseOverlay(directory: string, kustomization: string): Overlay | undefined {
  const file = kustomizationOf(directory);
  const parsed = parseYamlSource(Buffer.from(kustomization), { file, maxBytes: 1 << 20 });
  const { data } = kustomizationSchema.safeParse(parsed.ok ? parsed.source.value : undefined);
  if (data === undefined) {
    throw new CliError(EXIT.usage, `cannot read ${file} as a kustomization`, {
      advice: `find the error with \`kubectl kustomize ${shellPath(directory)}\``,
    });
  }
  const generator = data.configMapGenerator.findIndex(({ files }) => files.includes('lastmile.yaml'));
  const files = data.configMapGenerator[generator]?.files;
  if (files === undefined) return undefined;
  const { newName = 'lastmile', newTag = 'latest', digest } = data.images[0] ?? {};
  const image = digest === undefined ? `${newName}:${newTag}` : `${newName}@${digest}`;
  return { directory, namespace: data.namespace, image, files, generator };
}

export const applyCommand = ({ directory }: Overlay): string =>
  `kubectl apply --kustomize ${shellPath(directory)}`;

/** Returns the file from which the pod's `path` is generated, or undefined if the pod gets it from elsewhere. */
export function sourceOf({ directory, files }: Overlay, path: string | undefined): string | undefined {
  if (path === undefined) return undefined;
  const name = basename(path);
  if (dirname(path) === TLS_MOUNT) {
    const secret = join(directory, 'secrets/tls');
    return existsSync(secret) ? join(secret, name) : undefined;
  }
  // The pod mounts the ConfigMap at /etc/lastmile.
  if (![directory, '/etc/lastmile'].includes(dirname(path))) return undefined;
  const entry = files.map((one) => one.split('=')).find(([key = '']) => basename(key) === name);
  return entry && resolve(directory, entry.at(-1) ?? '');
}

/** Returns the text of `kustomization` with a file of `directory` in the broker's ConfigMap. */
export function withConfigMapFile(directory: string, kustomization: string, name: string): string {
  const overlay = parseOverlay(directory, kustomization);
  if (overlay === undefined) {
    throw new CliError(EXIT.usage, `${kustomizationOf(directory)} generates no ConfigMap with lastmile.yaml`);
  }
  if (overlay.files.includes(name)) return kustomization;
  const at = ['configMapGenerator', overlay.generator, 'files', overlay.files.length];
  return setYamlValue(kustomization, at, name);
}

export async function addToConfigMap(directory: string, names: readonly string[]): Promise<void> {
  const file = kustomizationOf(directory);
  const old = readTextSync(file);
  const text = names.reduce((edited, name) => withConfigMapFile(directory, edited, name), old);
  if (text !== old) await replaceFile(file, text);
}

/** A field manager of its own leaves the other labels of an existing namespace alone. */
export const applyPodFilesCommand = (directory: string): string =>
  `kubectl apply --server-side --field-manager lastmile --kustomize ${shellPath(directory)}`;

export const restartCommand = ({ namespace }: Overlay): string =>
  `kubectl rollout restart statefulset/lastmile --namespace ${shellWord(namespace)}`;
