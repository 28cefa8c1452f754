/**
 * Runs the pod of rendered manifests as a kubelet and runtime would: volumes with their modes and `..data` links, init
 * containers, a read-only root, only the listed capabilities, and a separate network. It applies no seccomp profile or
 * resource limits.
 */

import { existsSync, mkdtempSync, readlinkSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import {
  done,
  ENTER_ROOT,
  MOUNT_ROOT,
  makeDirectory,
  makeRoot,
  PATH,
  put,
  type Started,
  start,
  UNSHARE,
} from './own-root.ts';

interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string };
}

interface Container {
  readonly name: string;
  readonly image: string;
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  /** Without `value`, it is the pod's name: the only `fieldRef` that the manifests use. */
  readonly env?: readonly { readonly name: string; readonly value?: string }[];
  readonly ports?: readonly { readonly name: string; readonly containerPort: number }[];
  readonly startupProbe?: Probe;
  readonly livenessProbe?: Probe;
  readonly readinessProbe?: Probe;
  readonly securityContext: { readonly capabilities: { readonly add?: readonly string[] } };
  readonly volumeMounts?: readonly {
    readonly name: string;
    readonly mountPath: string;
    /** Must name a directory. */
    readonly subPath?: string;
    /** Must name a file. */
    readonly subPathExpr?: string;
    readonly readOnly?: boolean;
  }[];
}

interface Volume {
  readonly name: string;
  readonly configMap?: { readonly name: string };
  readonly projected?: { readonly sources: readonly { readonly configMap: { readonly name: string } }[] };
  readonly secret?: {
    readonly secretName: string;
    readonly defaultMode?: number;
    readonly optional?: boolean;
  };
  readonly emptyDir?: { readonly medium?: string };
  readonly csi?: { readonly driver: string };
}

export interface PodSpec {
  readonly securityContext?: {
    readonly runAsUser?: number;
    readonly runAsGroup?: number;
    readonly fsGroup?: number;
  };
  readonly initContainers: readonly Container[];
  readonly containers: readonly [Container];
  readonly volumes: readonly Volume[];
}

export interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string; readonly namespace?: string };
  readonly data?: Readonly<Record<string, string>>;
  readonly spec?: {
    readonly template?: { readonly spec: PodSpec };
    readonly volumeClaimTemplates?: readonly Pick<Manifest, 'metadata'>[];
  };
}

interface Node {
  /** An unpacked package, as the image has it in /opt/lastmile. */
  readonly build: string;
  /** The image's `lastmile`, which is its entry point. */
  readonly command: string;
  /** The socket of the SPIFFE agent. */
  readonly agent: string;
}

export class Pod implements AsyncDisposable {
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-pod-'));
  readonly #root = join(this.#directory, 'root');
  /** Keeps the network namespace alive for the pod's lifetime, like a runtime's `pause` container. */
  readonly #pause = start([
    'unshare',
    '--net',
    'sh',
    '-euc',
    'ip link set lo up; echo up; exec sleep infinity',
  ]);
  readonly #node: Node;
  readonly #name: string;
  #manifests: readonly Manifest[] = [];
  #broker: Started | undefined;
  #versions = 0;

  constructor(node: Node, name = 'lastmile-0') {
    this.#name = name;
    this.#node = node;
    makeRoot(this.#root);
    put(join(this.#root, 'usr-local/bin/lastmile'), node.command, 0o755);
    makeDirectory(join(this.#root, 'opt/lastmile'), 0o755);
  }

  /** Returns a volume's path on the node. */
  volume(name: string): string {
    return join(this.#directory, 'volumes', name);
  }

  /** Brings the volumes up to date, whether or not the pod runs. */
  apply(manifests: readonly Manifest[]): void {
    this.#manifests = manifests;
    // Mode 0777 matches the local-path provisioners.
    for (const { metadata } of this.#statefulSet.volumeClaimTemplates ?? [])
      if (!existsSync(this.volume(metadata.name))) makeDirectory(this.volume(metadata.name), 0o777);
    for (const volume of this.#spec.volumes) this.#lay(volume);
  }

  /** Resolves when `network` can be entered. */
  hasNetwork(): Promise<void> {
    return this.#pause.says(/up/);
  }

  /** Resolves when the broker is serving. @throws Error with the failed container's output */
  async start(): Promise<void> {
    await this.hasNetwork();
    await this.#applyFsGroup();
    for (const container of this.#spec.initContainers) await done(...this.#commandOf(container));
    this.#broker = start(...this.#commandOf(this.#spec.containers[0]));
    await this.#broker.says(/^{"serving":/m);
  }

  /** Sends SIGTERM to the container's PID 1, and returns the exit code. */
  async stop(): Promise<number | null> {
    const { child, ended } = this.#broker!;
    await done(['sh', '-c', `kill -TERM $(cat /proc/${child.pid}/task/${child.pid}/children)`]);
    return await ended;
  }

  /** Returns a probe's HTTP status. Like the kubelet, it connects to an address other than 127.0.0.1. */
  async probe(which: 'startupProbe' | 'livenessProbe' | 'readinessProbe'): Promise<number> {
    const [container] = this.#spec.containers;
    const { path, port } = container[which]!.httpGet;
    const number = container.ports?.find(({ name }) => name === port)?.containerPort;
    const ask = `exec 3<>/dev/tcp/127.0.0.2/${number}; printf 'GET ${path} HTTP/1.1\\r\\nHost: 127.0.0.2:${number}\\r\\nConnection: close\\r\\n\\r\\n' >&3; cat <&3`;
    return Number((await done([...this.network, 'bash', '-ec', ask])).split(' ')[1]);
  }

  /** A command prefix that enters the pod's network, as `kubectl port-forward` does. */
  get network(): readonly string[] {
    return ['nsenter', '--target', String(this.#pause.child.pid), '--net'];
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const process of [this.#broker, this.#pause]) {
      process?.child.kill('SIGKILL');
      await process?.ended;
    }
    rmSync(this.#directory, { recursive: true });
  }

  get #statefulSet(): NonNullable<Manifest['spec']> {
    return this.#manifests.find(({ kind }) => kind === 'StatefulSet')!.spec!;
  }

  get #spec(): PodSpec {
    return this.#statefulSet.template!.spec;
  }

  /** Opens every volume to the group at each start, as a driver that ignores `fsGroupChangePolicy` does. */
  async #applyFsGroup(): Promise<void> {
    const { fsGroup } = this.#spec.securityContext ?? {};
    if (fsGroup === undefined) return;
    const script = `chgrp -R ${fsGroup} .; chmod -R g+rX .; chmod -R g+w data; find . -type d -exec chmod g+s {} +`;
    await done(['sh', '-euc', script], { PATH }, this.volume(''));
  }

  #lay({ name, configMap, projected, secret, emptyDir, csi }: Volume): void {
    const directory = this.volume(name);
    // The kubelet gives each 0777. Those in memory keep the sticky bit of a fresh tmpfs.
    const isInMemory = projected !== undefined || secret !== undefined || emptyDir?.medium === 'Memory';
    makeDirectory(directory, csi !== undefined ? 0o755 : isInMemory ? 0o1777 : 0o777);
    if (csi !== undefined) put(join(directory, 'spire-agent.sock'), '');
    if (csi !== undefined || emptyDir !== undefined) return;
    const [kind, source] =
      secret === undefined
        ? ['ConfigMap', (configMap ?? projected?.sources[0]?.configMap)?.name]
        : ['Secret', secret.secretName];
    const found = this.#manifests.find((each) => each.kind === kind && each.metadata.name === source);
    if (found === undefined && secret?.optional !== true) throw new Error(`there is no ${kind} ${source}`);
    // Like the kubelet's atomic writer: create a directory, rename the link onto it, then remove the old directory.
    const version = `..2026_01_02_03_04_05.${++this.#versions}`;
    const link = join(directory, '..data');
    const old = existsSync(link) ? readlinkSync(link) : undefined;
    makeDirectory(join(directory, version), 0o755);
    for (const [file, text] of Object.entries(found?.data ?? {})) {
      put(
        join(directory, version, file),
        Buffer.from(text, secret === undefined ? 'utf8' : 'base64'),
        secret?.defaultMode,
      );
      if (old === undefined) symlinkSync(`..data/${file}`, join(directory, file));
    }
    symlinkSync(version, `${link}_tmp`);
    renameSync(`${link}_tmp`, link);
    if (old !== undefined) rmSync(join(directory, basename(old)), { recursive: true });
  }

  #commandOf({
    command = ['lastmile'],
    args = [],
    env = [],
    securityContext,
    volumeMounts = [],
  }: Container): Parameters<typeof start> {
    const variables = Object.fromEntries(env.map(({ name, value = this.#name }) => [name, value]));
    // Kubernetes reads `$$` as `$`, and `$(NAME)` as a variable of `env`.
    const expand = (text: string): string =>
      text.replaceAll(/\$\$|\$\((\w+)\)/g, (all, name) => (all === '$$' ? '$' : (variables[name] ?? all)));
    const mounts = volumeMounts.map(({ name, mountPath, subPath = '', subPathExpr = '', readOnly }) => {
      const volume = this.#spec.volumes.find((each) => each.name === name);
      const at = join(this.#root, mountPath);
      if (subPathExpr !== '') put(at, '');
      else if (!existsSync(at)) makeDirectory(at, 0o755);
      const socket =
        volume?.csi?.driver === 'csi.spiffe.io'
          ? `\nmount --bind '${this.#node.agent}' '${at}/spire-agent.sock'`
          : '';
      return `mount --bind ${readOnly === true ? '-o ro' : ''} '${join(this.volume(name), subPath, expand(subPathExpr))}' '${at}'${socket}`;
    });
    const capabilities = (securityContext.capabilities.add ?? [])
      .map((name) => `,+${name.toLowerCase()}`)
      .join('');
    const { runAsUser = 0, runAsGroup = 0, fsGroup = runAsGroup } = this.#spec.securityContext ?? {};
    const user = `--reuid ${runAsUser} --regid ${runAsGroup} --groups ${fsGroup} --pdeathsig keep`;
    const script = `${MOUNT_ROOT}
mount --bind -o ro '${this.#node.build}' "$root/opt/lastmile"
${mounts.join('\n')}
${ENTER_ROOT}
mount -o remount,bind,ro /
umask 022
exec setpriv ${user} --no-new-privs --inh-caps -all --bounding-set -all${capabilities} "$@"`;
    const words = [...command, ...args].map(expand);
    return [
      [...this.network, ...UNSHARE, 'sh', '-euc', script, 'sh', ...words],
      { PATH, root: this.#root, ...variables },
    ];
  }
}
