import { X509Certificate } from 'node:crypto';
import { chmod, cp, mkdir, mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { uriNames } from '../../../broker/client/transport/names.ts';
import { replaceFile } from '../../../broker/common/fs/replace-file.ts';
import { freePort } from '../../fakes/network/free-port.ts';
import { Daemon } from '../../with-tools/modules/daemon.ts';
import { built, goInstall, HERE, must, put, run } from '../support.ts';

/** The SPIFFE IDs that SPIRE issues, by file name. */
export const IDENTITIES: Readonly<Record<string, string>> = {
  broker: 'spiffe://example.org/lastmile/broker',
  payments: 'spiffe://example.org/ns/payments/sa/api',
  operator: 'spiffe://example.org/human/operator',
  auditor: 'spiffe://example.org/human/auditor',
};

const CONFIGURATION = join(HERE, 'spire');

/** The directory of spire-server and spire-agent, which are built once. */
export function buildSpire(): Promise<string> {
  return built(
    'spire',
    ['go.mod', 'go.sum'].map((name) => join(CONFIGURATION, name)),
    async (place) => {
      const names = ['spire-server', 'spire-agent'].map((name) => `github.com/spiffe/spire/cmd/${name}`);
      await goInstall(CONFIGURATION, place, ...names);
    },
  );
}

/** The path of a Go program that fetches its own SVID and signs through Lastmile. */
export async function buildSigner(): Promise<string> {
  const sources = ['go.mod', 'go.sum', 'signer'].map((name) => join(CONFIGURATION, name));
  const place = await built('signer', sources, async (to) => {
    await goInstall(CONFIGURATION, to, './signer');
  });
  return join(place, 'signer');
}

/** A SPIRE server and agent on the loopback. Every process of this user gets all of `IDENTITIES`. */
export class Spire {
  readonly #directory: string;
  readonly #programs: string;
  readonly #daemons: Daemon[] = [];

  private constructor(directory: string, programs: string) {
    this.#directory = directory;
    this.#programs = programs;
  }

  /**
   * @param programs directory of spire-server and spire-agent
   * @param attestor replaces the agent's `WorkloadAttestor` block
   */
  static async start(programs: string, attestor?: string): Promise<Spire> {
    const spire = new Spire(await mkdtemp(join(tmpdir(), 'lastmile-spire-')), programs);
    try {
      await spire.#start(attestor);
      return spire;
    } catch (error) {
      await spire.stop();
      throw error;
    }
  }

  async #start(attestor: string | undefined): Promise<void> {
    const port = String(await freePort());
    for (const name of ['server.conf', 'agent.conf']) {
      const text = await readFile(join(CONFIGURATION, name), 'utf8');
      const configured = text.replace(/WorkloadAttestor .*/, (block) => attestor ?? block);
      await put(join(this.#directory, name), configured.replaceAll('SERVER_PORT', port));
    }
    await this.#run('spire-server', ['-config', 'server.conf'], 'server.sock', 'spire-server', [
      'healthcheck',
    ]);
    await put(join(this.#directory, 'bootstrap.pem'), await this.server('bundle', 'show', '-format', 'pem'));
    const token = /^Token: (\S+)$/m.exec(await this.server('token', 'generate'))?.[1] ?? '';
    await this.#run(
      'spire-agent',
      ['-config', 'agent.conf', '-joinToken', token],
      'agent.sock',
      'spire-agent',
      ['healthcheck'],
    );
    const parent = await this.agentId();
    for (const [name, spiffeId] of Object.entries(IDENTITIES)) {
      const dns = name === 'broker' ? ['-dns', 'lastmile.internal'] : [];
      const selector = ['-selector', `unix:uid:${process.getuid?.()}`];
      await this.server('entry', 'create', '-parentID', parent, '-spiffeID', spiffeId, ...selector, ...dns);
    }
  }

  async #run(
    program: string,
    args: readonly string[],
    socket: string,
    asks: string,
    question: readonly string[],
  ): Promise<void> {
    const path = join(this.#directory, socket);
    const daemon = await Daemon.start(join(this.#programs, program), ['run', ...args], {
      cwd: this.#directory,
      isReady: async () =>
        (await run(join(this.#programs, asks), [...question, '-socketPath', path])).code === 0,
    });
    this.#daemons.push(daemon);
  }

  /** Registers an identity for another user's processes, and returns the Workload API address. */
  async admit(uid: number | undefined, spiffeId: string): Promise<string> {
    if (uid !== undefined) {
      await chmod(this.#directory, 0o711);
      const parent = await this.agentId();
      await this.server(
        'entry',
        'create',
        '-parentID',
        parent,
        '-spiffeID',
        spiffeId,
        '-selector',
        `unix:uid:${uid}`,
        '-dns',
        'lastmile.internal',
      );
    }
    return `unix://${join(this.#directory, 'agent.sock')}`;
  }

  /** The parent ID of this agent's entries. */
  async agentId(): Promise<string> {
    return /SPIFFE ID\s*: (\S+)/.exec(await this.server('agent', 'list'))?.[1] ?? '';
  }

  get serverSocket(): string {
    return join(this.#directory, 'server.sock');
  }

  /** Runs a spire-server command. */
  server(...args: readonly string[]): Promise<string> {
    const socket = ['-socketPath', this.serverSocket];
    // The subcommand must precede every option.
    const words = args.findIndex((arg) => arg.startsWith('-'));
    const [command, options] = words < 0 ? [args, []] : [args.slice(0, words), args.slice(words)];
    return must(join(this.#programs, 'spire-server'), [...command, ...socket, ...options]);
  }

  /** The id of an authority: `Active X.509 authority`, `Prepared X.509 authority`, `Old X.509 authority`. */
  async authority(which: 'Active' | 'Prepared' | 'Old', kind: 'x509' | 'jwt' = 'x509'): Promise<string> {
    const shown = await this.server('localauthority', kind, 'show');
    const id = new RegExp(`${which} \\S+ authority:\\s+Authority ID: (\\S+)`).exec(shown)?.[1];
    if (id === undefined) throw new Error(`there is no ${which} authority in:\n${shown}`);
    return id;
  }

  /** Fetches this process's SVIDs from the Workload API into svid.N.pem, svid.N.key and bundle.N.pem. */
  async fetch(directory: string): Promise<void> {
    const socket = ['-socketPath', join(this.#directory, 'agent.sock')];
    await must(join(this.#programs, 'spire-agent'), ['api', 'fetch', 'x509', ...socket, '-write', directory]);
  }

  async stop(): Promise<void> {
    for (const daemon of this.#daemons.toReversed()) await daemon.stop();
    await rm(this.#directory, { recursive: true });
  }
}

/**
 * Imitates spiffe-helper: polls the Workload API every second and updates `directory`. Each file is replaced
 * atomically, but a certificate and its key are written separately.
 */
export class SpiffeHelper {
  readonly #spire: Spire;
  readonly #directory: string;
  #running: Promise<void> | undefined;
  /** The current or most recent poll. */
  #round: Promise<unknown> = Promise.resolve();
  #isStopped = false;

  constructor(spire: Spire, directory: string) {
    this.#spire = spire;
    this.#directory = directory;
  }

  start(): void {
    this.#running = (async () => {
      while (!this.#isStopped) {
        this.#round = this.once();
        await this.#round;
        await pause(1000);
      }
    })();
  }

  /** Rejects if a poll has failed. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  /** Resolves to the names that were written. */
  async once(): Promise<readonly string[]> {
    const fetched = await mkdtemp(join(tmpdir(), 'lastmile-svids-'));
    try {
      await this.#spire.fetch(fetched);
      const names: string[] = [];
      for (const file of await readdir(fetched)) {
        const number = /^svid\.(\d+)\.pem$/.exec(file)?.[1];
        if (number === undefined) continue;
        const pem = await readFile(join(fetched, file), 'utf8');
        const [spiffeId] = uriNames(new X509Certificate(pem).subjectAltName) ?? [];
        const name = Object.keys(IDENTITIES).find((candidate) => IDENTITIES[candidate] === spiffeId);
        if (name === undefined) throw new Error(`SPIRE gave an SVID that was not asked for: ${spiffeId}`);
        names.push(name);
        await this.#replace('bundle.pem', await readFile(join(fetched, `bundle.${number}.pem`), 'utf8'));
        await this.#replace(`${name}.pem`, pem);
        await this.#replace(`${name}.key`, await readFile(join(fetched, `svid.${number}.key`), 'utf8'));
      }
      return names;
    } finally {
      await rm(fetched, { recursive: true });
    }
  }

  async #replace(name: string, text: string): Promise<void> {
    const path = join(this.#directory, name);
    const before = await readFile(path, 'utf8').catch(() => undefined);
    if (before !== text) await replaceFile(path, text);
  }

  /** Takes a consistent snapshot of the files, which is never renewed. */
  async copy(to: string): Promise<void> {
    await this.#round;
    await mkdir(to, { recursive: true });
    await cp(this.#directory, to, { recursive: true });
  }
}
