/** Answers the token worker's protocol from a simulated HSM, so that the broker's real supervisor runs above it. */

import { AdapterError } from '../../../hsm-adapters/adapter.ts';
import { ALGORITHMS } from '../../../hsm-adapters/algorithms.ts';
import {
  decodeDecrypt,
  decodeEncrypt,
  decodeRandom,
  decodeSign,
} from '../../../hsm-adapters/pkcs11/worker/requests.ts';
import type { ChildHandlers, ChildSpec, StopOptions } from '../../../hsm-adapters/processes/child-process.ts';
import { TIMED } from '../../../hsm-adapters/processes/frame-channel.ts';
import { type AdministrationRequest, WorkerFrame } from '../../../hsm-adapters/protocol/worker-frames.ts';
import type { FakeToken } from '../../fakes/tokens/fake-token.ts';
import { flipped } from '../../fakes/tokens/fake-token-crypto.ts';
import { FakeWorker } from '../../fakes/tokens/fake-token-worker.ts';
import type { Hsm } from './hsm.ts';
import { sleep } from './virtual-time.ts';

const ROUND_TRIP_MS = 10;
const RESTART_MS = 1000;
const NO_DEADLINE = { deadline: Number.POSITIVE_INFINITY };
const UNREACHABLE = {
  reason: 'TOKEN_UNREACHABLE',
  performed: 'no',
  message: 'the device does not answer',
  ckr: 'CKR_DEVICE_REMOVED',
};
const BUSY = {
  reason: 'TOKEN_UNREACHABLE',
  performed: 'unknown',
  message: 'the call failed',
  ckr: 'CKR_FUNCTION_FAILED',
};
const MISSING = { reason: 'KEY_MISSING_ON_TOKEN', performed: 'no', message: 'no such key' } as const;

const DECODERS = {
  [WorkerFrame.Sign]: decodeSign,
  [WorkerFrame.Encrypt]: decodeEncrypt,
  [WorkerFrame.Decrypt]: decodeDecrypt,
  [WorkerFrame.Random]: decodeRandom,
};

type Answer = readonly [type: number, payload: object];

export class SimulatedWorker extends FakeWorker {
  readonly #hsm: Hsm;
  readonly #lostObjects: ReadonlySet<string>;
  readonly #hasCrashed: () => boolean;
  /** The device that this worker process found, and its login to it. */
  #device: FakeToken;
  #login: FakeToken | undefined;
  #calls: Record<string, number> = {};
  #restart: NodeJS.Timeout | undefined;

  constructor(
    spec: ChildSpec,
    handlers: ChildHandlers,
    hsm: Hsm,
    lostObjects: ReadonlySet<string>,
    hasCrashed: () => boolean,
  ) {
    super(spec, handlers);
    this.#hsm = hsm;
    this.#lostObjects = lostObjects;
    this.#hasCrashed = hasCrashed;
    this.onFrame = ({ type, id, payload }) => void this.#serve(type, id, payload);
  }

  override respawn(): void {
    this.#device = this.#hsm.device;
    this.#login = this.#device.seenByAnother();
    this.#login.fault = ({ ckaId }) => (this.#lostObjects.has(ckaId) ? MISSING : undefined);
    this.#calls = {};
    this.startedOn = Date.now();
    super.respawn();
  }

  override kill(error: Error): void {
    if (this.#login === undefined) return;
    super.kill(error);
    this.#login = undefined;
    this.#restart = setTimeout(() => {
      this.#restart = setTimeout(() => this.respawn(), RESTART_MS);
      this.exit();
    });
  }

  override async stop(options: StopOptions = {}): Promise<void> {
    const { restarts } = this;
    clearTimeout(this.#restart);
    this.lingers = true;
    await super.stop(options);
    // The supervisor may be reading a frame, and a graceful stop answers one more.
    await sleep(2 * ROUND_TRIP_MS);
    if (this.restarts !== restarts) return;
    clearTimeout(this.#restart);
    this.#login = undefined;
    if (this.isRunning) this.exit({ code: 0 });
  }

  async #serve(type: number, id: number, payload: Buffer): Promise<void> {
    if (type === WorkerFrame.Cancel || type === WorkerFrame.Stop) return;
    const login = this.#login;
    const isSent = !this.#hasCrashed();
    this.#hsm.busyUntil = performance.now() + ROUND_TRIP_MS;
    await sleep(ROUND_TRIP_MS);
    if (login === undefined || login !== this.#login) return;
    if (!isSent || this.#hsm.condition === 'unreachable' || this.#hsm.device !== this.#device) {
      this.say(WorkerFrame.Gone, 0, UNREACHABLE);
      return;
    }
    const [answerType, answer] = await this.#answer(login, type & ~TIMED, payload).catch(failureOf);
    this.say(answerType, id, answer);
  }

  async #answer(login: FakeToken, type: number, payload: Buffer): Promise<Answer> {
    switch (type) {
      case WorkerFrame.Start:
        return [WorkerFrame.Found, login.info];
      case WorkerFrame.Login:
        this.consecutiveFailures = 0;
        return [WorkerFrame.LoggedIn, { outcome: 'accepted' }];
      case WorkerFrame.Administer: {
        const request: AdministrationRequest = JSON.parse(payload.toString());
        if (request.op === 'bind' && this.#lostObjects.has(request.query.ckaId))
          return [WorkerFrame.Failed, MISSING];
        return [WorkerFrame.DoneJson, jsonOf(await administer(login, request))];
      }
      case WorkerFrame.Count: {
        const calls = this.#calls;
        this.#calls = {};
        return [WorkerFrame.Counted, { calls, counters: {} }];
      }
    }
    if (this.#hsm.refusesCall()) return [WorkerFrame.Failed, BUSY];
    const result = await operate(login, type, payload);
    if (type === WorkerFrame.Sign) {
      const { signed } = this.#hsm;
      const digest = payload.subarray(-32).toString('hex');
      signed.set(digest, (signed.get(digest) ?? 0) + 1);
    }
    const { ckaId } = login.calls.at(-1);
    if (ckaId !== undefined) this.#calls[ckaId] = (this.#calls[ckaId] ?? 0) + 1;
    if (type !== WorkerFrame.Sign || !this.#hsm.corruptsNextSignature) return [WorkerFrame.Done, result];
    this.#hsm.corruptsNextSignature = false;
    return [WorkerFrame.Done, flipped(result)];
  }
}

function failureOf(error: unknown): Answer {
  if (!(error instanceof AdapterError)) throw error;
  const { reason, performed, message, ckr } = error;
  return [WorkerFrame.Failed, { reason, performed, message, ckr }];
}

function jsonOf(result: unknown): Buffer {
  const text = JSON.stringify(result ?? {}, function (name, value) {
    return this[name] instanceof Uint8Array ? Buffer.from(this[name]).toString('base64') : value;
  });
  return Buffer.from(text);
}

function operate(token: FakeToken, type: number, payload: Buffer): Promise<Uint8Array> {
  const { promise, resolve } = Promise.withResolvers<Uint8Array>();
  const withSession = ({ session, iv, sealed }) => Buffer.concat([Buffer.of(0, session), iv, sealed]);
  const dispatcher = {
    sign: (_id, object, algorithm, _deadline, data) =>
      resolve(token.sign({ object, algorithm: ALGORITHMS[algorithm], data }, NO_DEADLINE)),
    encrypt: (_id, object, _deadline, associatedData, plaintext) =>
      resolve(token.encrypt(object, plaintext, associatedData, NO_DEADLINE).then(withSession)),
    decrypt: (_id, object, algorithm, _deadline, _notSession, message) =>
      resolve(token.decrypt({ object, algorithm: ALGORITHMS[algorithm], ...message }, NO_DEADLINE)),
    generateRandom: (_id, _deadline, length) => resolve(token.random(length, NO_DEADLINE)),
  };
  DECODERS[type](dispatcher, 0, payload, 0);
  return promise;
}

function administer({ administration, info }: FakeToken, request: AdministrationRequest): unknown {
  const bytes = (text: string | undefined) => (text === undefined ? undefined : Buffer.from(text, 'base64'));
  switch (request.op) {
    case 'bind':
      return administration.bind(request.ref, request.query, bytes(request.publicKey));
    case 'release':
      return administration.release(request.ref);
    case 'generate':
      return administration.generate(request.object);
    case 'open-replica-transport':
      return administration.openReplicaTransport();
    case 'generate-replicated':
      return administration.generateReplicated(request.object, request.destinations.map(bytes));
    case 'receive-replica': {
      const replica = { wrappedKek: bytes(request.wrappedKek), wrappedKey: bytes(request.wrappedKey) };
      return administration.receiveReplica(request.transport, request.object, replica);
    }
    case 'close-replica-transport':
      return administration.closeReplicaTransport(request.transport);
    case 'list':
      return administration.list(request.cursor);
    case 'destroy':
      return administration.destroy(request.query);
    case 'destroy-bound':
      return administration.destroyBound(request.ref, bytes(request.publicKey));
    case 'inspect':
      return info;
    default:
      throw new Error(`the simulated HSM does not implement ${request.op}`);
  }
}
