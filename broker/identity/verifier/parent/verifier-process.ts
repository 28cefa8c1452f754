/** Runs a verifier while any authority is configured, and limits the number and duration of its requests. */

import {
  type ChildUser,
  SupervisedChild,
  type Timers,
} from '../../../../hsm-adapters/processes/child-process.ts';
import { entryUrl, verifierFlags } from '../../../../hsm-adapters/processes/isolation.ts';
import { VERIFIERS } from '../../../../hsm-adapters/processes/role-code.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { type Authority, VerifierFrame, type VerifierRequest, type VerifierResponse } from '../protocol.ts';
import { ProviderFailure, type VerifierName } from '../provider-failure.ts';
import { parseHardwareResponse, parseStatementResponse, parseVerifierResponse } from './responses.ts';

interface VerifierOptions {
  readonly user: ChildUser | undefined;
  readonly root: string;
  readonly timers: Timers;
  readonly log: Log;
  /** Selects the program. Defaults to the verifier for JWTs. */
  readonly name?: keyof typeof VERIFIERS;
}

/** A full queue must drain well within the timeout, or a flood looks like a hang. An Intel quote takes about 60 ms. */
const MAX_WAITING = {
  verifier: 1024,
  'tpm-verifier': 256,
  'enclave-verifier': 32,
  'statement-verifier': 32,
} as const;
/** Response timeout, including process startup if needed. On timeout the process is killed and replaced. */
const TIMEOUT_MS = 15_000;

export class VerifierProcess<
  Trusted extends object = Authority,
  Request extends object = VerifierRequest,
  Response = VerifierResponse,
> {
  readonly #name: VerifierName;
  readonly #parse: (payload: Buffer) => unknown;
  readonly #child: SupervisedChild;
  readonly #timers: Timers;
  readonly #maxWaiting: number;
  readonly #waiting = new Map<number, PromiseWithResolvers<Response> & { readonly request: Request }>();
  #authorities: readonly Trusted[] = [];
  #lastId = 0;
  #isReady = false;

  constructor({ user, root, timers, log, name = 'verifier' }: VerifierOptions) {
    const entry = entryUrl(VERIFIERS[name].program, root);
    const flags = verifierFlags(root, VERIFIERS[name]);
    this.#name = name;
    this.#parse = responseParserOf(name);
    this.#timers = timers;
    this.#maxWaiting = MAX_WAITING[name];
    this.#child = new SupervisedChild(
      { role: 'verifier', name, entry, flags, env: { MALLOC_ARENA_MAX: '1' }, cwd: '/', user },
      {
        started: () => undefined,
        frame: (type, id, payload) => this.#frame(type, id, payload),
        exited: ({ code, signal, error }) => {
          this.#isReady = false;
          // Do not retry pending requests: one of them may have caused the exit.
          this.#refuseAll();
          if (this.#authorities.length > 0)
            log('error', `${name} ended`, { how: error?.message ?? signal ?? `exit code ${code}` });
        },
        log: (line) => log('warn', line, { process: name }),
      },
    );
  }

  /** Undefined if no evidence source is configured. */
  get status() {
    const { pid, uid, restarts } = this.#child;
    return this.#authorities.length === 0 ? undefined : { pid, uid, restarts, isReady: this.#isReady };
  }

  /** Applies to all later requests. An empty list stops the process and resolves once it has exited. */
  async trust(authorities: readonly Trusted[]): Promise<void> {
    this.#authorities = authorities;
    this.#sendAuthorities();
    if (authorities.length === 0) {
      this.#isReady = false;
      await this.#child.stop();
      this.#refuseAll();
    }
    if (this.#authorities.length > 0) this.#child.start();
  }

  /** @throws Failure BUSY, EVIDENCE_UNVERIFIABLE */
  async ask(request: Request): Promise<Response> {
    if (this.#waiting.size >= this.#maxWaiting)
      throw new Failure('BUSY', 'too many requests are waiting for the verifier');
    const id = ++this.#lastId >>> 0;
    const waiting = { ...Promise.withResolvers<Response>(), request };
    this.#send(VerifierFrame.Ask, id, request);
    this.#waiting.set(id, waiting);
    const cancel = this.#timers.after(TIMEOUT_MS, () => {
      this.#child.kill(new Error('did not answer in time'));
      this.#refuseAll();
    });
    return await waiting.promise.finally(cancel);
  }

  /** @throws Error on a protocol violation, which kills the child */
  #frame(type: number, id: number, payload: Buffer): void {
    if (type === VerifierFrame.Ready && !this.#isReady) {
      this.#isReady = true;
      this.#sendAuthorities();
      for (const [number, { request }] of this.#waiting) this.#send(VerifierFrame.Ask, number, request);
      return;
    }
    const waiting = this.#waiting.get(id);
    if (type !== VerifierFrame.Answer || waiting === undefined)
      throw new Error('sent an unsolicited response');
    waiting.resolve(this.#parse(payload) as Response);
    this.#waiting.delete(id);
  }

  #sendAuthorities(): void {
    this.#send(VerifierFrame.Forget, 0, {});
    for (const authority of this.#authorities) this.#send(VerifierFrame.Trust, 0, authority);
  }

  #send(type: number, id: number, value: object): void {
    if (this.#isReady) this.#child.channel?.send(type, id, Buffer.from(JSON.stringify(value)));
  }

  #refuseAll(): void {
    const outage = { fault: 'verifier-down', provider: this.#name } as const;
    for (const { reject } of this.#waiting.values()) {
      reject(new ProviderFailure(outage, 'EVIDENCE_UNVERIFIABLE', 'the verifier is not available now'));
    }
    this.#waiting.clear();
  }
}

function responseParserOf(name: keyof typeof VERIFIERS) {
  if (name === 'verifier') return parseVerifierResponse;
  if (name === 'statement-verifier') return parseStatementResponse;
  return parseHardwareResponse;
}
