/** Reads and edits the files of a kustomize overlay that `lastmile init --for kubernetes` writes. */

import { existsSync, readdirSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { replaceYamlValue, type YamlPath } from '../../../../policy/source/edit.ts';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { replaceFile } from '../../../common/fs/replace-file.ts';
import { readTextSync } from '../../../common/text/read-file.ts';
import { ConfigError, parseConfig } from '../../../server/config/config.ts';
import { withConfigMapFile } from '../../broker-files/overlay.ts';
import { copyPin } from './copy-pin.ts';
import { POD } from './kubernetes.ts';

export const CONFIG = 'lastmile.yaml';
const KUSTOMIZATION = 'kustomization.yaml';
/** Each directory `secrets/NAME` becomes the Secret `lastmile-NAME`. */
const SECRETS = ['database', 'hsm-client', 'members', 'pins', 'tls'];

/** Collects changes in memory, so that an invalid one writes nothing. Names are relative to the directory. */
export class OverlayEditor {
  readonly directory: string;
  readonly #texts = new Map<string, string>();
  readonly #copies = new Map<string, string>();

  constructor(directory: string) {
    this.directory = directory;
  }

  has(name: string): boolean {
    return this.#texts.has(name) || existsSync(join(this.directory, name));
  }

  read(name: string): string {
    return this.#texts.get(name) ?? readTextSync(join(this.directory, name));
  }

  set(name: string, text: string): void {
    this.#texts.set(name, text);
  }

  /** Adds a secret without reading it. */
  copy(name: string, from: string): void {
    this.#copies.set(name, from);
  }

  /** Keeps the file's comments. */
  edit(name: string, path: YamlPath, value: unknown, newKey?: string): void {
    this.set(name, replaceYamlValue(this.read(name), path, value, newKey));
  }

  /** @throws ConfigError */
  config(): ReturnType<typeof parseConfig> {
    return parseConfig(Buffer.from(this.read(CONFIG)), { file: join(this.directory, CONFIG) });
  }

  addResource(name: string, text: string): void {
    this.set(name, text);
    this.#list(['resources'], name);
  }

  addPatch(name: string, text: string): void {
    this.set(name, text);
    this.#list(['patchesStrategicMerge'], name);
  }

  /** The file appears beside lastmile.yaml in the pod. */
  addToConfigMap(name: string, text: string): void {
    this.set(name, text);
    this.set(KUSTOMIZATION, withConfigMapFile(this.directory, this.read(KUSTOMIZATION), name));
  }

  /** Makes the overlay generate a Secret from each directory in `secrets`. Call it after the last change there. */
  listSecrets(): void {
    const generators = SECRETS.flatMap((secret) => {
      const files = this.#filesIn(`secrets/${secret}`).map((name) => `${secret}/${name}`);
      if (files.length === 0) return [];
      return `  - name: lastmile-${secret}\n    files: ${JSON.stringify(files)}\n`;
    });
    if (generators.length === 0) return;
    // A user who applies the Secrets separately has removed this base.
    const isNew = this.#texts.has(KUSTOMIZATION) || !this.has(`secrets/${KUSTOMIZATION}`);
    if (isNew) this.#list(['bases'], 'secrets');
    this.set(
      `secrets/${KUSTOMIZATION}`,
      `# Generates a Secret from each directory. Commands that change the members rewrite this file from their contents.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: ${POD.namespace}
secretGenerator:
${generators.join('')}generatorOptions:
  disableNameSuffixHash: true
`,
    );
    const ignored = this.has('.gitignore') ? this.read('.gitignore').split('\n').filter(Boolean) : [];
    this.set('.gitignore', `${[...new Set([...ignored, 'secrets/', 'client/'])].join('\n')}\n`);
  }

  /** Returns the changed files by absolute path. lastmile.yaml is last, so that it marks a finished run. */
  changes(): readonly (readonly [string, string])[] {
    return [...this.#texts]
      .toSorted(([a], [b]) => Number(a === CONFIG) - Number(b === CONFIG))
      .map(([name, text]) => [join(this.directory, name), text]);
  }

  async copySecrets(): Promise<void> {
    for (const [name, from] of this.#copies) await copyPin(from, join(this.directory, name));
  }

  /** Replaces existing files. */
  async save(): Promise<void> {
    this.config();
    await this.copySecrets();
    for (const [file, text] of this.changes()) {
      await mkdir(dirname(file), { recursive: true, mode: 0o700 });
      await replaceFile(file, text);
    }
  }

  #filesIn(directory: string): readonly string[] {
    const path = join(this.directory, directory);
    const added = [...this.#texts.keys(), ...this.#copies.keys()]
      .filter((name) => dirname(name) === directory)
      .map((name) => name.slice(directory.length + 1));
    const stored = existsSync(path) ? readdirSync(path).filter((name) => !name.startsWith('.')) : [];
    return [...new Set([...added, ...stored])].sort();
  }

  #list(path: YamlPath, item: string): void {
    const list = (this.#kustomizationAt(path) ?? []) as readonly string[];
    if (!list.includes(item)) this.edit(KUSTOMIZATION, path, [...list, item]);
  }

  #kustomizationAt(path: YamlPath): unknown {
    const file = join(this.directory, KUSTOMIZATION);
    const parsed = parseYamlSource(Buffer.from(this.read(KUSTOMIZATION)), { file, maxBytes: 1 << 20 });
    if (!parsed.ok) throw new ConfigError(parsed.issues);
    return path.reduce<unknown>(
      (value, key) => (value as Record<string | number, unknown> | undefined)?.[key],
      parsed.source.value,
    );
  }
}
