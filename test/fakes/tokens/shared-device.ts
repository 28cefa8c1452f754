/** One device that counts wrong PINs, and the tokens of several brokers in front of it: real supervisors, fake workers. */

import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConfiguredTokens } from '../../../broker/keys/tokens/configured-tokens.ts';
import type { SwappingToken } from '../../../broker/keys/tokens/workers/swapping-token.ts';
import { RestrictionWrites } from '../../../broker/state/restriction-writes.ts';
import type { PinReference, TokenConfig } from '../../../hsm-adapters/adapter.ts';
import type { ChildHandlers, ChildSpec } from '../../../hsm-adapters/processes/child-process.ts';
import { WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import { createTokenAdapter } from '../../../hsm-adapters/supervisor/token-supervisor.ts';
import { FakeLog } from '../audit/fake-log.ts';
import { MemoryCluster, type MemoryMember } from '../cluster/memory-cluster.ts';
import { digestOf } from '../instance/changing-tokens.ts';
import { FAKE_CONFIG, FAKE_INFO, FakeWorker } from './fake-token-worker.ts';

type Supervised = Parameters<typeof createTokenAdapter>[0];

/** Starts again by itself when it is killed, as under `SupervisedChild`. */
class DeviceWorker extends FakeWorker {
  readonly #device: SharedDevice;
  #life = 0;

  constructor(
    spec: ChildSpec,
    handlers: ChildHandlers,
    device: SharedDevice,
    origin: string,
    of: Supervised,
  ) {
    super(spec, handlers);
    this.#device = device;
    this.onFrame = ({ type, id }) => {
      if (type === WorkerFrame.Login)
        this.#soon(() => {
          const outcome = device.login(contentOf(of.config.pin));
          if (!device.hangs(origin, 'login')) this.say(WorkerFrame.LoggedIn, 0, { outcome });
        });
      if (type === WorkerFrame.Administer)
        this.#soon(() => {
          device.pin = contentOf(of.config.nextPin);
          device.changes++;
          writeFileSync(of.pinReceipt!, 'changed 0');
          if (!device.hangs(origin, 'change')) this.say(WorkerFrame.DoneJson, id, {});
        });
    };
  }

  #soon(act: () => void): void {
    const life = this.#life;
    setImmediate(() => life === this.#life && this.isRunning && act());
  }

  override respawn(): void {
    super.respawn();
    this.#life++;
    const { isCountLow: pinCountLow, module } = this.#device;
    this.#soon(() =>
      this.say(WorkerFrame.Found, 0, { ...FAKE_INFO, pinCountLow, moduleSha256: digestOf(module) }),
    );
  }

  override kill(error: Error): void {
    super.kill(error);
    this.#soon(() => {
      this.exit();
      this.respawn();
    });
  }
}

const contentOf = (pin: PinReference | undefined): string =>
  pin?.kind === 'file' ? readFileSync(pin.path, 'utf8') : '';

export interface DeviceBroker {
  readonly member: MemoryMember;
  readonly tokens: ConfiguredTokens;
  /** Its name is `token-of-` and the origin. */
  readonly token: SwappingToken;
  /** Kills the worker that serves, or is about to. */
  crashWorker(): void;
}

interface Settings {
  /** The contents of its PIN files. If `next` is undefined, it has no `next_pin`. */
  readonly pin?: string;
  readonly next?: string | undefined;
  /** Starts disconnected from the database. */
  readonly isCut?: boolean;
}

export class SharedDevice {
  pin = 'right';
  wrongPins = 0;
  changes = 0;
  isCountLow = false;
  /** If false, the token's PIN flags are never set or relied on, as with `generic`. */
  showsWrongPins = true;
  /** Whether this broker's worker hangs after the device has performed the operation. */
  hangs: (origin: string, what: 'login' | 'change') => boolean = () => false;
  readonly cluster = new MemoryCluster();
  readonly #directory = mkdtempSync(join(tmpdir(), 'lastmile-device-'));
  readonly module = join(this.#directory, 'module.so');
  readonly #members = new Map<string, MemoryMember>();
  readonly #running = new Set<DeviceBroker>();

  constructor() {
    writeFileSync(this.module, 'module');
  }

  login(pin: string): 'accepted' | 'rejected' {
    const isWrong = pin !== this.pin;
    this.isCountLow = isWrong && this.showsWrongPins;
    this.wrongPins += Number(isWrong);
    return isWrong ? 'rejected' : 'accepted';
  }

  /** Writes the PIN to that broker's file, unless the file already contains it. */
  write(origin: string, name: 'pin' | 'next', pin: string): PinReference {
    const path = join(this.#directory, origin, name);
    writeFileSync(path, '', { flag: 'a', mode: 0o600 });
    if (readFileSync(path, 'utf8') !== pin) writeFileSync(path, pin);
    return { kind: 'file', path };
  }

  /** Starts the brokers' workers concurrently. A restarted broker keeps its state. */
  async start(all: Readonly<Record<string, Settings>>): Promise<DeviceBroker[]> {
    for (const [origin, { isCut = false }] of Object.entries(all)) {
      const store = this.#members.get(origin)?.store;
      const journal = Object.assign(this.cluster.database.connect(), { isCut });
      this.#members.set(origin, await this.cluster.start(origin, { journal, ...(store && { store }) }));
    }
    return await Promise.all(Object.entries(all).map(([origin, settings]) => this.#open(origin, settings)));
  }

  async #open(origin: string, { pin = 'right', next }: Settings): Promise<DeviceBroker> {
    const member = this.#members.get(origin)!;
    const state = join(this.#directory, origin);
    mkdirSync(state, { recursive: true });
    const token: TokenConfig = {
      ...FAKE_CONFIG,
      name: `token-of-${origin}`,
      profile: this.showsWrongPins ? 'softhsm2' : 'generic',
      module: this.module,
      directory: state,
      hangLimitMs: 60_000,
      pin: this.write(origin, 'pin', pin),
      ...(next === undefined ? {} : { nextPin: this.write(origin, 'next', next) }),
    };
    const workers: DeviceWorker[] = [];
    const tokens = await ConfiguredTokens.open({
      config: { profile: 'development', isolation: { uidBase: 64_000 }, state, tokens: [token] } as never,
      users: { workers: [] } as never,
      store: member.store,
      cluster: member.cluster,
      writes: new RestrictionWrites(),
      audit: Object.assign(new FakeLog(), { reader: { query: async () => [] } }),
      log: () => undefined,
      supervise: (options) =>
        createTokenAdapter({
          ...options,
          startWorker: (spec, handlers) => {
            workers.push(new DeviceWorker(spec, handlers, this, origin, options));
            return workers.at(-1)!;
          },
        }),
    });
    const nothing = async (): Promise<void> => undefined;
    tokens.setTokenKeys({
      testRemaining: nothing,
      selfTestInWorker: nothing,
      report: () => ({ proven: [], unusable: new Map() }),
    } as never);
    const crashWorker = () => workers.findLast(({ isRunning }) => isRunning)!.kill(new Error('it crashes'));
    const broker = { member, tokens, token: tokens.all[0]!, crashWorker };
    this.#running.add(broker);
    await tokens.workers.begin();
    return broker;
  }

  async stop(broker: DeviceBroker): Promise<void> {
    this.#running.delete(broker);
    await Promise.all([broker.tokens.workers.close(), broker.tokens.close(), broker.tokens.flushAudit()]);
    await this.cluster.stop(broker.member);
  }

  /** Leaves its operations unfinished in the journal. Peers see it gone without the five-second timeout. */
  async kill(broker: DeviceBroker): Promise<void> {
    await this.cluster.stop(broker.member);
    await this.stop(broker);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#running].map((broker) => this.stop(broker)));
    await this.cluster[Symbol.asyncDispose]();
    rmSync(this.#directory, { recursive: true });
  }
}
