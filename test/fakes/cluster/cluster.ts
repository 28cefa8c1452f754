/**
 * Runs several real brokers on a real PostgreSQL. They share one CA and two SoftHSM2 tokens, and each has a directory
 * with its own state, log, PIN files and client profiles. The first has the keys from `lastmile init` and creates the
 * cluster.
 *
 * Database connections are proxied through the test's event loop, so blocking it (`execFileSync`) cuts off every
 * broker.
 */

import { execFile } from 'node:child_process';
import { cp, rm, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { promisify } from 'node:util';
import type { Document } from 'yaml';
import { ensureMemberKey } from '../../../broker/server/cluster/member-key.ts';
import { words } from '../commands/shell-words.ts';
import { type Ended, typeIn } from '../commands/terminal.ts';
import { fixPorts, MAIN, type RunningInstance, serveInstance, startInstance } from '../instance/instance.ts';
import { operator, type ProfileName, workload } from '../instance/instance-clients.ts';
import { editYaml } from '../instance-config.ts';
import { NetworkPath } from '../network/network-path.ts';
import { PASSWORD, Postgres, type Standby } from './postgres.ts';

/** A broker that starts later competes with its peers and their load for the processors. */
const LATER_START_LIMIT_MS = 180_000;

export interface ClusterSettings {
  /** Default: 3. Each takes some seconds. */
  readonly brokers?: number;
  /** Each broker's entry point. Default: this build's. */
  readonly programs?: readonly string[];
  readonly standby?: Standby;
  /** Uses this server instead of starting one. The caller stops it. */
  readonly postgres?: Postgres;
  /** Brokers connect directly to the database, so `path` cannot cut or delay their traffic. */
  readonly isDirect?: boolean;
  /** Edits the first broker's files before they are copied for the others: policy, identities, tokens. */
  readonly prepare?: (directory: string) => Promise<unknown>;
  /**
   * Edits each broker's lastmile.yaml after `cluster` is set. `cluster.database.timeout` is 10s for slow machines, so a
   * black hole takes that long to detect.
   */
  readonly configure?: (yaml: Document, index: number, directory: string) => unknown;
}

/** Implements `At`, for the helpers in instance-clients.ts and instance-config.ts. */
export class ClusterBroker {
  readonly directory: string;
  readonly origin: string;
  /** The network path to the database servers. */
  readonly path: NetworkPath;
  /** Its last run: ports, process id, output. */
  instance!: RunningInstance;

  constructor(directory: string, origin: string, path: NetworkPath) {
    this.directory = directory;
    this.origin = origin;
    this.path = path;
  }

  kill(): Promise<number | null> {
    return this.instance.end('SIGKILL');
  }

  stop(): Promise<number | null> {
    return this.instance.end();
  }

  /**
   * Restarts the broker after `kill` or `stop` on the same ports, so that clients can reconnect.
   *
   * @param preload URL of a module that Node loads before the broker
   * @throws with the broker's output if it fails to start
   */
  async start(preload?: string): Promise<void> {
    const { directory } = this;
    const args = [MAIN, 'serve', '--instance', directory];
    this.instance = await (preload === undefined
      ? this.instance.serveAgain()
      : serveInstance({
          parent: directory,
          directory,
          program: `--import=${preload}`,
          args,
          startLimitMs: LATER_START_LIMIT_MS,
        }));
  }

  /** Starts the broker with this entry point, which `start` then keeps. */
  async startWith(program: string): Promise<void> {
    const { directory } = this;
    this.instance = await serveInstance({
      parent: directory,
      directory,
      program,
      startLimitMs: LATER_START_LIMIT_MS,
    });
  }

  /** The caller closes it. */
  workload(
    name: ProfileName = 'payments',
    more?: Parameters<typeof workload>[2],
  ): ReturnType<typeof workload> {
    return workload(this, name, more);
  }

  /** The caller closes it. */
  operator(name?: ProfileName): ReturnType<typeof operator> {
    return operator(this, name);
  }

  /** `lastmile LINE --instance … --as …`, in the test's process. */
  type(line: string, as = 'operator', stdin = ''): Promise<Ended> {
    return typeIn(this.directory, [...words(line), '--instance', this.directory, '--as', as], stdin);
  }
}

export interface RunningCluster extends AsyncDisposable {
  readonly postgres: Postgres;
  /** In the order of `cluster.members`. */
  readonly brokers: readonly ClusterBroker[];
  /** Sets up another host like the first, with its own origin and key. No member knows it yet, and it is not started. */
  newHost(): Promise<{ readonly broker: ClusterBroker; readonly publicKey: string }>;
}

/** Resolves when every broker is serving. */
export async function startCluster(settings: ClusterSettings = {}): Promise<RunningCluster> {
  await using opened = new AsyncDisposableStack();
  const postgres = settings.postgres ?? opened.use(await Postgres.start(settings.standby));
  const paths: NetworkPath[] = [];
  while (paths.length < (settings.brokers ?? 3))
    paths.push(opened.use(await NetworkPath.to(postgres.servers.map(({ port }) => port))));
  let brokers: readonly ClusterBroker[] = [];
  const newHosts: ClusterBroker[] = [];
  const founder = await startInstance({
    program: settings.programs?.[0],
    prepare: async (directory) => {
      await settings.prepare?.(directory);
      const direct = settings.isDirect === true ? postgres.servers.map(({ port }) => port) : undefined;
      brokers = await layOut(directory, paths, settings, direct);
    },
  });
  // This also removes every broker's directory.
  opened.defer(async () => void (await founder.stop()));
  opened.defer(async () => {
    await Promise.all([...brokers, ...newHosts].map(({ instance }) => instance?.end()));
  });
  brokers[0]!.instance = founder;
  const starts = await Promise.allSettled(
    brokers.slice(1).map((broker, i) => broker.startWith(settings.programs?.[i + 1] ?? MAIN)),
  );
  for (const start of starts) if (start.status === 'rejected') throw start.reason;
  const closing = opened.move();
  async function newHost() {
    const path = closing.use(await NetworkPath.to(postgres.servers.map(({ port }) => port)));
    const broker = laterBroker(founder.directory, brokers.length + newHosts.length + 1, path);
    newHosts.push(broker);
    return { broker, publicKey: await copyHost(founder.directory, broker) };
  }
  return { postgres, brokers, newHost, [Symbol.asyncDispose]: () => closing.disposeAsync() };
}

function laterBroker(first: string, number: number, path: NetworkPath): ClusterBroker {
  return new ClusterBroker(join(dirname(first), `broker-${number}`), `example.org/lastmile/${number}`, path);
}

/** Returns the public key of the new host's cluster key. */
async function copyHost(first: string, broker: ClusterBroker): Promise<string> {
  const own = ['state', 'audit', 'tokens', 'secrets/cluster.key'];
  await cp(first, broker.directory, {
    recursive: true,
    filter: (path) => !own.includes(relative(first, path)),
  });
  await editYaml(broker, (yaml) => {
    const hosts = broker.path.ports.map((port) => `127.0.0.1:${port}`);
    yaml.setIn(['audit', 'origin'], broker.origin);
    yaml.setIn(['cluster', 'database', 'hosts'], hosts);
    for (const listener of ['workloads', 'control']) yaml.setIn(['listen', listener], '127.0.0.1:0');
  });
  await fixPorts(broker.directory);
  return ensureMemberKey(join(broker.directory, 'secrets/cluster.key'));
}

async function layOut(
  first: string,
  paths: readonly NetworkPath[],
  { configure }: ClusterSettings,
  directPorts: readonly number[] | undefined,
): Promise<readonly ClusterBroker[]> {
  await writeFile(join(first, 'secrets/database.password'), `${PASSWORD}\n`, { mode: 0o600 });
  let origin = '';
  await editYaml({ directory: first }, (yaml) => {
    origin = String(yaml.getIn(['audit', 'origin']));
    const { tokens } = yaml.toJS() as { readonly tokens: readonly { readonly directory: string }[] };
    for (const [i, { directory }] of tokens.entries())
      if (!directory.startsWith('/')) yaml.setIn(['tokens', i, 'directory'], join(first, directory));
  });
  const brokers = paths.map((path, i) =>
    i === 0 ? new ClusterBroker(first, origin, path) : laterBroker(first, i + 1, path),
  );
  for (const { directory } of brokers.slice(1)) {
    await promisify(execFile)('cp', ['-a', first, directory]);
    for (const own of ['state', 'audit', 'tokens']) await rm(join(directory, own), { recursive: true });
  }
  const members: object[] = [];
  for (const { directory, origin } of brokers)
    members.push({ origin, public_key: await ensureMemberKey(join(directory, 'secrets/cluster.key')) });
  for (const [i, broker] of brokers.entries())
    await editYaml(broker, (yaml) => {
      const hosts = (directPorts ?? broker.path.ports).map((port) => `127.0.0.1:${port}`);
      const database = {
        hosts,
        password: { file: 'secrets/database.password' },
        tls: 'none',
        timeout: '10s',
      };
      yaml.setIn(['audit', 'origin'], broker.origin);
      yaml.set('cluster', yaml.createNode({ name: 'test', key: 'secrets/cluster.key', members, database }));
      configure?.(yaml, i, broker.directory);
    });
  for (const { directory } of brokers) await fixPorts(directory);
  return brokers;
}
