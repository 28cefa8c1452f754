/** A broker whose only token is a simulated network HSM with a given number of ES256 keys. */

import { createPublicKey, verify } from 'node:crypto';
import { appendFile, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { connect, type LastmileClient } from '../../broker/client/client.ts';
import { type ControlClient, connectControl } from '../../broker/client/control-client.ts';
import { SELF_TEST_RETRY_MS } from '../../broker/keys/token-keys.ts';
import { createInstance } from '../../broker/server/dev/instance.ts';
import { MAIN, type RunningInstance, serveInstance } from '../../test/fakes/instance/instance.ts';
import { allowPayments } from '../../test/fakes/instance/instance-clients.ts';
import { editYaml, putFile } from '../../test/fakes/instance-config.ts';
import { FlatCryptoki } from '../../test/fakes/modules/flat-cryptoki.ts';
import { connection, rule } from '../bench-instance.ts';
import { promised, runClosedLoop, type Sample } from '../closed-loop.ts';
import { brokerProcesses } from '../linux-processes.ts';
import type { NetworkSettings } from '../network-hsm.ts';
import { countOf } from '../statistics.ts';

const ROUND_TRIP_MS = 10;
const SESSIONS = 16;
const PIN = '123456';
/** Only ends a run that hangs. */
export const DEADLINE_MS = 120_000;
/** Every estate has a rule for each team, so that the policy's size affects no ratio. */
export const TEAMS = 1000;
/** The last key by age and by name, and the only one that the signing workload may use. */
export const LAST_KEY = 'zone/last';

export const teamId = (team: number): string => `spiffe://example.org/ns/team-${team}/sa/api`;

/** Runs set-up work for each number from `first` to `end - 1`, a few at a time, so that the processes work in parallel. */
export async function forRange(
  first: number,
  end: number,
  work: (i: number) => Promise<void>,
): Promise<void> {
  let next = first;
  const lanes = Array.from({ length: 4 }, async () => {
    while (next < end) await work(next++);
  });
  // No lane may outlast the clean-up after another's failure.
  await Promise.allSettled(lanes);
  await Promise.all(lanes);
}

interface Signature {
  readonly message: string;
  readonly signature: Uint8Array;
}

export class Estate {
  readonly device: FlatCryptoki;
  readonly versions: number;
  instance!: RunningInstance;
  operator!: ControlClient;
  #client!: LastmileClient;
  #running = new AsyncDisposableStack();
  #messages = 0;
  readonly #parent: string;
  readonly #settings: NetworkSettings;

  private constructor(versions: number, device: FlatCryptoki, parent: string, settings: NetworkSettings) {
    this.versions = versions;
    this.device = device;
    this.#parent = parent;
    this.#settings = settings;
  }

  /** @param versions how many keys to create beside the log key, three for each team */
  static async open(
    versions: number,
    settings: NetworkSettings,
    resources: AsyncDisposableStack,
  ): Promise<Estate> {
    const device = resources.use(new FlatCryptoki('estate', PIN));
    const parent = await mkdtemp(join(tmpdir(), 'lastmile-estate-'));
    resources.defer(() => rm(parent, { recursive: true, force: true }));
    await writeInstance(join(parent, 'instance'), device);
    const estate = new Estate(versions, device, parent, settings);
    resources.defer(() => estate.stop());
    await estate.#start();
    await estate.#untilTested();
    await estate.createKey('lastmile/log');
    await forRange(0, versions - 1, (i) => estate.createKey(`teams/${Math.floor(i / 3)}/key-${i}`));
    await estate.createKey(LAST_KEY);
    device.delay(ROUND_TRIP_MS);
    return estate;
  }

  /** The ids of the broker and its children. */
  get pids(): number[] {
    return brokerProcesses(this.instance.pid).map(({ pid }) => pid);
  }

  async createKey(key: string): Promise<void> {
    this.#settings.signal.throwIfAborted();
    await this.operator.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'] });
  }

  async token() {
    const [token] = (await this.operator.admin('ListTokens', {})).tokens;
    if (token === undefined) throw new Error('the broker lists no token');
    return token;
  }

  stop(): Promise<void> {
    return this.#running.disposeAsync();
  }

  /** Starts the stopped broker, and returns the milliseconds until the last key has signed. */
  async timeStart(): Promise<number> {
    const began = performance.now();
    await this.#start();
    return this.#timeFirstSignature(began);
  }

  /** Crashes the worker, and returns the milliseconds until the last key has signed. */
  timeWorkerRestart(): Promise<number> {
    this.device.faults.crash('C_SignInit');
    return this.#timeFirstSignature(performance.now());
  }

  /** Lets the background tests finish without the device's delay, which would add minutes. */
  async finishTests(): Promise<void> {
    this.device.delay(0);
    await this.#untilTested();
    this.device.delay(ROUND_TRIP_MS);
  }

  /**
   * Call after `finishTests`. After a login, the broker also lists the token's keys, at the first of its periodic
   * checks. That may come before or after the last test, and no status shows it.
   * @param since the device's calls before the start
   * @returns the module calls since then without any listing, and those of one listing
   */
  async callsApartFromListing(since: number): Promise<{ others: number; listing: number }> {
    this.device.delay(0);
    await delay(SELF_TEST_RETRY_MS, undefined, { signal: this.#settings.signal });
    // A search waits for the broker's own listing, and then makes another.
    await this.operator.admin('ListUnknownVersions', {});
    const afterTwo = this.device.calls;
    await this.operator.admin('ListUnknownVersions', {});
    const listing = this.device.calls - afterTwo;
    this.device.delay(ROUND_TRIP_MS);
    return { others: afterTwo - since - 2 * listing, listing };
  }

  /**
   * Keeps one request in flight for each session, and then verifies the signatures.
   * @param sign defaults to the SDK
   * @throws Error if a request fails or a signature is wrong
   */
  async load(
    seconds: number,
    sign = (message: string) => this.#sign(message),
  ): Promise<Sample & { signed: number }> {
    this.#settings.signal.throwIfAborted();
    const results: Signature[] = [];
    const sample = await runClosedLoop(
      { inFlight: SESSIONS, seconds },
      promised(async () => {
        const message = `message ${this.#messages++}`;
        results.push({ message, signature: await sign(message) });
      }),
    );
    if (countOf(sample.failures) > 0) throw new Error(`requests failed: ${JSON.stringify(sample.failures)}`);
    await this.#verify(results);
    return { ...sample, signed: results.length };
  }

  async #start(): Promise<void> {
    const running = new AsyncDisposableStack();
    this.#running = running;
    const instance = await serveInstance({
      parent: this.#parent,
      directory: join(this.#parent, 'instance'),
      program: this.#settings.program ?? MAIN,
      startLimitMs: DEADLINE_MS,
    });
    running.defer(async () => void (await instance.end()));
    const once = { deadlineMs: DEADLINE_MS, maxAttempts: 1 };
    this.instance = instance;
    this.operator = running.use(await connectControl({ ...connection(instance, 'operator'), ...once }));
    this.#client = running.use(await connect({ ...connection(instance, 'payments'), ...once }));
  }

  async #sign(message: string): Promise<Uint8Array> {
    const request = { key: LAST_KEY, algorithm: 'ES256', signatureFormat: 'der', message } as const;
    return (await this.#client.sign(request)).signature;
  }

  async #verify(results: readonly Signature[]): Promise<void> {
    const { pem } = await this.#client.getPublicKey({ key: LAST_KEY, passive: true });
    const publicKey = createPublicKey(pem);
    for (const { message, signature } of results)
      if (!verify('sha256', Buffer.from(message), publicKey, signature))
        throw new Error(`the signature of "${message}" is wrong`);
  }

  /** Retries at a fixed interval, because the SDK's back-off would blur the time. */
  async #timeFirstSignature(began: number): Promise<number> {
    const message = 'the first message';
    const signature = await this.#retry(20, () => this.#sign(message));
    const elapsed = performance.now() - began;
    await this.#verify([{ message, signature }]);
    return elapsed;
  }

  #untilTested(): Promise<void> {
    return this.#retry(250, async () => {
      const { state, untestedKeys } = await this.token();
      if (state !== 'ready' || untestedKeys > 0)
        throw new Error(`the token is ${state}, with ${untestedKeys} untested versions`);
    });
  }

  async #retry<T>(intervalMs: number, attempt: () => Promise<T>): Promise<T> {
    const end = performance.now() + DEADLINE_MS;
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        if (performance.now() > end) throw error;
      }
      await delay(intervalMs, undefined, { signal: this.#settings.signal });
    }
  }
}

/** Writes what `lastmile init` does, with the device in place of the SoftHSM2 tokens and their keys. */
async function writeInstance(directory: string, device: FlatCryptoki): Promise<void> {
  const skip = () => Promise.resolve();
  await createInstance({
    directory,
    workloadsPort: 0,
    controlPort: 0,
    tokens: [],
    initialiseToken: skip,
    createKeys: skip,
  });
  const pin = { file: 'secrets/estate.pin' };
  await putFile({ directory }, pin.file, PIN);
  await editYaml({ directory }, (yaml) => {
    yaml.deleteIn(['listen', 'pages']);
    yaml.set('tokens', yaml.createNode([{ name: 'a', ...device.settings, pin, sessions: SESSIONS }]));
  });
  await allowPayments(directory, 'estate', LAST_KEY);
  const rules = Array.from({ length: TEAMS }, (_, team) =>
    rule(`team-${team}`, teamId(team), [`teams/${team}/*`], 'sign, verify'),
  );
  await appendFile(join(directory, 'policy.yaml'), rules.join(''));
}
