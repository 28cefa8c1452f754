// @module-tag slow

import { chmodSync, existsSync, readFileSync, rmSync } from 'node:fs';
import net from 'node:net';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { ModuleUnderTest } from '../../conformance/adapters/module-under-test.ts';
import { descendants } from '../../fault/broker/harness.ts';
import { becomes, KeyUseUnderLoad, type Outcome, openWorker } from '../../fault/tokens/harness.ts';
import { MODULE } from '../../integration/pkcs11/soft-token.ts';
import { Daemon } from '../modules/daemon.ts';
import { startP11Kit } from '../modules/p11-kit-module.ts';

/** Tests network faults on remote tokens: two p11-kit servers, one behind a faulty proxy. */

type Trouble = 'none' | 'drop' | 'cut' | 'flip' | { readonly delayMs: number };

const SIGNATURE_BYTES = 64;

/** The response to C_Sign ends with a four-byte length and the signature. One chunk may hold several responses. */
function endsWithSignature(bytes: Buffer): boolean {
  const lengthAt = bytes.length - SIGNATURE_BYTES - 4;
  return lengthAt >= 0 && bytes.readUInt32BE(lengthAt) === SIGNATURE_BYTES;
}

/** A socket proxy that delays, drops, truncates or corrupts responses, as `trouble` selects. */
class FaultyPath {
  trouble: Trouble = 'none';
  flipped = 0;
  readonly path: string;
  readonly #server: net.Server;
  readonly #open = new Set<net.Socket>();

  constructor(path: string, upstream: string) {
    this.path = path;
    this.#server = net.createServer((client) => {
      const server = net.connect(upstream);
      for (const [one, other] of [
        [client, server],
        [server, client],
      ] as const) {
        this.#open.add(one);
        one.on('error', () => one.destroy());
        one.on('close', () => {
          this.#open.delete(one);
          other.destroy();
        });
      }
      client.on('data', (bytes: Buffer) => server.write(bytes));
      server.on('data', (bytes: Buffer) => this.#answer(client, server, bytes));
    });
  }

  #answer(client: net.Socket, server: net.Socket, bytes: Buffer): void {
    const { trouble } = this;
    if (trouble === 'none') client.write(bytes);
    else if (trouble === 'drop') return;
    else if (trouble === 'cut') {
      client.write(bytes.subarray(0, bytes.length >> 1));
      client.destroy();
      server.destroy();
    } else if (trouble === 'flip') {
      // Other corruption fails a call, and the self-test that follows takes only the key out of service.
      if (endsWithSignature(bytes)) {
        bytes[bytes.length - 1]! ^= 1;
        this.flipped++;
      }
      client.write(bytes);
    } else setTimeout(() => client.write(bytes), trouble.delayMs);
  }

  async listen(): Promise<void> {
    await new Promise<void>((resolve) => this.#server.listen(this.path, resolve));
    chmodSync(this.path, 0o777);
  }

  cutAll(): void {
    for (const socket of this.#open) socket.destroy();
  }

  async close(): Promise<void> {
    this.cutAll();
    await new Promise((resolve) => this.#server.close(resolve));
    rmSync(this.path, { force: true });
  }
}

const HANG_LIMIT_MS = 1500;
/** Equal to the test's timeout, so that a call finishes by failover and never times out on a slow machine. */
const NEVER_MS = 300_000;
/** Long enough for several replacement workers to hang in turn. */
const STOPPED_MS = 30_000;

let module: ModuleUnderTest;
let path: FaultyPath;
let upstreamPath: string;
let all: KeyUseUnderLoad;
/** Replaces a killed server. */
let nextServer: Daemon | undefined;

beforeEach(async () => {
  module = await startP11Kit();
  const [one, two] = module.tokens as readonly [TokenConfig, TokenConfig];
  upstreamPath = one.environment['P11_KIT_SERVER_ADDRESS']!.slice('unix:path='.length);
  path = new FaultyPath(join(one.directory, 'proxy'), upstreamPath);
  await path.listen();
  expect(existsSync(path.path)).toBe(true);
  const lines: string[] = [];
  const log = (line: string) => lines.push(line);
  // p11-kit cannot wrap EC keys, so create them directly on the tokens and use them through the sockets.
  const behind = [one, two].map((config) => ({
    ...config,
    module: MODULE,
    profile: 'softhsm2',
    environment: { SOFTHSM2_CONF: 'softhsm2.conf' },
  }));
  const maker = new KeyUseUnderLoad(
    behind.map((config) => openWorker(config, log, module.user)),
    lines,
  );
  await maker.begin([['app/sign', 'ES256']]);
  await maker.close({ keepsStore: true });
  const limits = { sessions: 4, hangLimitMs: HANG_LIMIT_MS };
  const configs = [
    { ...one, ...limits, environment: { P11_KIT_SERVER_ADDRESS: `unix:path=${path.path}` } },
    { ...two, ...limits, hangLimitMs: NEVER_MS },
  ];
  all = new KeyUseUnderLoad(
    configs.map((config) => openWorker(config, log, module.user)),
    lines,
    { store: maker.store },
  );
  await all.begin([]);
});

afterEach(async () => {
  await all?.close();
  await path?.close();
  await nextServer?.stop();
  nextServer = undefined;
  await module?.stop();
});

const signed = (outcomes: readonly Outcome[]) => outcomes.filter(({ signature }) => signature !== undefined);
const reasons = (outcomes: readonly Outcome[]) =>
  new Set(outcomes.flatMap(({ failure }) => failure?.reason ?? []));

/** Ensures that both tokens are busy when the fault starts. */
const REQUESTS_BEFORE = 100;

/** Hooks for when a fault starts, is detected and is cleared. */
interface Course {
  readonly begin?: () => void;
  readonly meanwhile?: () => Promise<void>;
  readonly end?: () => void;
}

/** Applies load, injects a fault on the first token's path until `isSeen`, then waits for the token to recover. */
async function through(
  trouble: Trouble,
  isSeen: () => boolean,
  { begin = () => undefined, meanwhile = async () => undefined, end = () => undefined }: Course = {},
): Promise<readonly Outcome[]> {
  const [token] = all.adapters as [(typeof all.adapters)[number]];
  const { loginGeneration } = token;
  const isBack = (): boolean =>
    token.loginGeneration > loginGeneration && token.state !== 'down' && token.state !== 'blocked';
  let isOver = false;
  let asked = 0;
  const underWay = Promise.withResolvers<void>();
  const act = async (): Promise<void> => {
    await underWay.promise;
    path.trouble = trouble;
    begin();
    try {
      await becomes(token, isSeen);
      await meanwhile();
    } finally {
      path.trouble = 'none';
      end();
    }
    // A corrupt result may be detected after its worker has exited. The finding then applies to the next worker.
    while (!isBack()) {
      await becomes(token, () => token.state === 'blocked' || isBack(), 30_000);
      if (token.state === 'blocked') await token.unblock();
    }
    await all.keys.settled();
    isOver = true;
  };
  const acting = act().finally(() => {
    isOver = true;
  });
  const load = all.load(
    12,
    () => {
      asked += 1;
      if (asked === REQUESTS_BEFORE) underWay.resolve();
      return isOver;
    },
    NEVER_MS,
  );
  const [outcomes] = await Promise.all([load, acting]);
  expect(all.findings(outcomes)).toEqual([]);
  expect(signed(outcomes).length).toBeGreaterThan(100);
  return outcomes;
}

describe('faults on the path to a network token', () => {
  it('a corrupted signature never reaches a caller, and takes the token out of service', async () => {
    const [token] = all.adapters;
    const outcomes = await through('flip', () => token!.state === 'blocked' || token!.state === 'down');
    expect(path.flipped).toBeGreaterThan(0);
    expect(reasons(outcomes).has('INTERNAL')).toBe(false);
  });

  it('dropped responses cause failover and replace the hung worker', async () => {
    const [token] = all.adapters;
    const outcomes = await through('drop', () => token!.state === 'down');
    expect(reasons(outcomes)).toEqual(new Set());
  });

  it('a connection cut during a response fails no call', async () => {
    const [token] = all.adapters;
    const outcomes = await through('cut', () => token!.state === 'down');
    // p11-kit fails the call whose response it is reading, and may leave other calls hanging.
    expect(reasons(outcomes)).toEqual(new Set());
  });

  it('latency shifts the load to the other token', async () => {
    const [slow] = all.adapters;
    path.trouble = { delayMs: 100 };
    let asked = 0;
    const outcomes = await all.load(12, () => ++asked > 1000, NEVER_MS);
    path.trouble = 'none';
    expect(all.findings(outcomes)).toEqual([]);
    expect(reasons(outcomes)).toEqual(new Set());
    const attempts = all.uses.flatMap((use) => use.attempts ?? []);
    const late = attempts.filter(({ token }) => token === slow!.info!.serial);
    expect(late.length / attempts.length).toBeLessThan(0.2);
  });
});

/** Returns the first token's server process and its per-connection children. */
function serverProcesses(): number[] {
  const ours = descendants(process.pid);
  const isServer = (pid: number): boolean =>
    readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').includes(upstreamPath);
  const server = ours.find(isServer);
  if (server === undefined) throw new Error('no p11-kit server');
  return [server, ...descendants(server)];
}

describe('a network token', () => {
  it('reconnects with no failed call after its connection processes are killed', async () => {
    const [token] = all.adapters;
    const { loginGeneration } = token!;
    const outcomes = await through(
      'none',
      () => token!.state === 'down' || token!.loginGeneration > loginGeneration,
      {
        begin: () => {
          for (const pid of serverProcesses().slice(1)) process.kill(pid, 'SIGKILL');
        },
      },
    );
    expect(reasons(outcomes)).toEqual(new Set());
  });

  it("fails over without a failed request while the token's server process is suspended, and recovers when it resumes", async () => {
    const [token] = all.adapters;
    const stopped: number[] = [];
    const { restarts } = token!.worker!;
    const outcomes = await through('none', () => token!.state === 'down', {
      begin: () => {
        for (const pid of serverProcesses()) {
          process.kill(pid, 'SIGSTOP');
          stopped.push(pid);
        }
      },
      // Replacement workers hang on the same server.
      meanwhile: () => new Promise((resolve) => setTimeout(resolve, STOPPED_MS)),
      end: () => {
        for (const pid of stopped) process.kill(pid, 'SIGCONT');
      },
    });
    expect(stopped.length).toBeGreaterThan(1);
    expect(token!.worker!.restarts).toBeGreaterThan(restarts);
    expect(reasons(outcomes)).toEqual(new Set());
  });

  it('fails over while its server is dead, and recovers when a new one listens', async () => {
    const [token] = all.adapters;
    const [listener] = serverProcesses() as [number];
    // p11-kit has replaced itself with its subcommand by exec.
    const args = readFileSync(`/proc/${listener}/cmdline`, 'utf8').split('\0').slice(0, -1);
    const [{ directory }] = module.tokens as [TokenConfig];
    const startServerAgain = async (): Promise<void> => {
      rmSync(upstreamPath);
      nextServer = await Daemon.start('p11-kit', args, {
        env: { SOFTHSM2_CONF: 'softhsm2.conf' },
        cwd: directory,
        user: module.user,
        isReady: () => existsSync(upstreamPath),
      });
    };
    const outcomes = await through('none', () => token!.state === 'down', {
      begin: () => {
        for (const pid of serverProcesses()) process.kill(pid, 'SIGKILL');
      },
      meanwhile: startServerAgain,
    });
    expect(reasons(outcomes)).toEqual(new Set());
  });
});
