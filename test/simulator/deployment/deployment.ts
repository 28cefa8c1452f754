/** The machines of one run: up to three brokers' hosts, two HSMs and a database. */

import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MemoryDatabase } from '../../fakes/cluster/memory-journal.ts';
import type { BrokerProcess } from './broker-process.ts';
import { Host } from './host.ts';
import { Hsm } from './hsm.ts';
import { Network } from './network.ts';
import { resetTime } from './virtual-time.ts';

/** A crash is simulated with a copy, so waiting for a real disk would add nothing. */
const SCRATCH = existsSync('/dev/shm') ? '/dev/shm' : tmpdir();

export class Deployment implements AsyncDisposable {
  readonly directory = mkdtempSync(join(SCRATCH, 'lastmile-simulator-'));
  readonly hsms: Record<string, Hsm> = { a: new Hsm('a'), b: new Hsm('b') };
  readonly network = new Network(this);
  readonly trace: (line: string) => void;
  /** The brokers that have learnt that they must exit. */
  readonly excluded = new Set<BrokerProcess>();
  database = new MemoryDatabase();
  /** The database's content before each step, as a lagging standby or a backup has it. */
  readonly pastDatabases: MemoryDatabase['content'][] = [];
  /** The hosts that are in service, whether or not their brokers run. */
  hosts: Host[] = [];
  #built = 0;
  readonly #removeFiles = () => rmSync(this.directory, { recursive: true, maxRetries: 3 });
  hasRenewal = false;
  /** Applies to the brokers that start afterwards. See short-memory.ts. */
  isMemoryShort = false;

  constructor(trace: (line: string) => void) {
    this.trace = trace;
    process.umask(0o077);
    process.on('exit', this.#removeFiles);
  }

  get running(): Host[] {
    return this.hosts.filter(({ broker }) => broker !== undefined);
  }

  get isCluster(): boolean {
    return this.hosts[0].cluster !== undefined;
  }

  /** Returns the host of a step. Its broker runs, if any does. */
  hostOf(member: number): Host {
    const hosts = this.running.length > 0 ? this.running : this.hosts;
    return hosts[member % hosts.length];
  }

  rememberDatabase(): void {
    const { content } = this.database;
    this.pastDatabases.push({
      ...content,
      records: [...content.records],
      heartbeats: new Map(content.heartbeats),
    });
  }

  emptyDatabase(): void {
    this.database = new MemoryDatabase();
    this.pastDatabases.length = 0;
  }

  buildHost(policy: string): Host {
    this.#built++;
    return new Host(this, this.#built, policy);
  }

  /** Writes a file on the operator's workstation, and returns its name. */
  write(name: string, content: string | Uint8Array): string {
    writeFileSync(join(this.directory, name), content);
    return name;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    try {
      for (const host of this.hosts) await host.stop();
    } finally {
      resetTime();
      process.off('exit', this.#removeFiles);
      this.#removeFiles();
    }
  }
}
