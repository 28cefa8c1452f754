/** The client for the control listener, which serves the Admin, Audit and Approvals services. */

import {
  type AdminMethod,
  APPROVALS_MESSAGES,
  type ApprovalsMethod,
  type AuditMethod,
  awaitsKeyGeneration,
} from '../base/methods.ts';
import { codec } from '../proto/codec.ts';
import type { AdminDefinition } from '../proto/gen/lastmile/v1/Admin.ts';
import type { ApprovalsDefinition } from '../proto/gen/lastmile/v1/Approvals.ts';
import type { AuditDefinition } from '../proto/gen/lastmile/v1/Audit.ts';
import type { Confirmation__Output } from '../proto/gen/lastmile/v1/Confirmation.ts';
import type { Confirmed__Output } from '../proto/gen/lastmile/v1/Confirmed.ts';
import { openTransport } from './identity/open.ts';
import type { CallOptions, ConnectOptions, Transport } from './transport/transport.ts';
import { type RequestOf, type ResponseOf, unaryMethod } from './unary-method.ts';

/** Fits the largest query page: 1000 entries of at most 65,535 bytes (C2SP tlog-tiles). */
const MAX_RESPONSE_BYTES = 68 * 1024 * 1024;
/** A long deadline is for the device. A broker that accepts no connection must not use it up. */
const KEY_GENERATION_WAITS = { isLongPoll: true, connectLimitMs: 10_000 } as const;

const confirmed = codec<never, Confirmed__Output>('lastmile.v1.Confirmed');

/** The part of `Transport` that the control client needs. */
type ControlTransport = Pick<Transport, 'unary' | 'close' | 'svid'>;

/** `rpc` is a name such as `Admin.GetStatus`. */
export type ResponseObserver = (rpc: string, request: unknown, response: unknown) => void;

/** Returns a client for the control listener. Throws the same errors as `connect` in client.ts. */
export async function connectControl(options: ConnectOptions): Promise<ControlClient> {
  const observed = {
    ...options,
    onBrokerCertificate: (der: Buffer): void => {
      client.brokerCertificate = der;
    },
  };
  const client = new ControlClient(await openTransport(observed, MAX_RESPONSE_BYTES));
  return client;
}

/** Calls the control services by method name. Calls reject only with `LastmileError`. */
export class ControlClient implements AsyncDisposable {
  readonly #transport: ControlTransport;
  /** In a cluster, reports which brokers have applied a change, before the call resolves. Must not throw. */
  onConfirmation: ((confirmation: Confirmation__Output) => void) | undefined;
  /** In a cluster, reports why a response may be incomplete, before the call resolves. Must not throw. */
  onCaveat: ((caveat: string) => void) | undefined;
  /** In a cluster, reports that a response is from a broker without its database, before the call resolves. Must not throw. */
  onStaleness: ((warning: string) => void) | undefined;
  /** Receives each response, before the call resolves. Must not throw. */
  onResponse: ResponseObserver | undefined;
  /** The DER certificate that the broker presented on the latest connection. */
  brokerCertificate: Buffer | undefined;

  constructor(transport: ControlTransport) {
    this.#transport = transport;
  }

  /** The caller's own SPIFFE ID. */
  get spiffeId(): string {
    return this.#transport.svid.spiffeId;
  }

  admin<M extends AdminMethod>(
    name: M,
    request: RequestOf<AdminDefinition[M]>,
    options: CallOptions = {},
  ): Promise<ResponseOf<AdminDefinition[M]>> {
    return this.#call('Admin', name, name, request, options);
  }

  audit<M extends AuditMethod>(
    name: M,
    request: RequestOf<AuditDefinition[M]>,
    options: CallOptions = {},
  ): Promise<ResponseOf<AuditDefinition[M]>> {
    return this.#call('Audit', name, name, request, options);
  }

  approvals<M extends ApprovalsMethod>(
    name: M,
    request: RequestOf<ApprovalsDefinition[M]>,
    options: CallOptions = {},
  ): Promise<ResponseOf<ApprovalsDefinition[M]>> {
    return this.#call('Approvals', name, APPROVALS_MESSAGES[name], request, options);
  }

  #call<In, Out>(
    service: 'Admin' | 'Audit' | 'Approvals',
    name: string,
    messages: string,
    request: In,
    options: CallOptions,
  ): Promise<Out> {
    const method = unaryMethod<In & object, Out & object>(service, name, messages);
    const decode = (bytes: Uint8Array): Out & object => {
      const answer = method.response.decode(bytes);
      this.onResponse?.(`${service}.${name}`, request, answer);
      if (!this.onConfirmation && !this.onCaveat && !this.onStaleness) return answer;
      const { confirmation, caveat, staleness } = confirmed.decode(bytes);
      if (confirmation) this.onConfirmation?.(confirmation);
      if (caveat) this.onCaveat?.(caveat);
      if (staleness) this.onStaleness?.(staleness);
      return answer;
    };
    const response = { ...method.response, decode };
    const waits = awaitsKeyGeneration(method.path) ? KEY_GENERATION_WAITS : {};
    return this.#transport.unary({ ...method, ...waits, response }, request as In & object, options);
  }

  close(): void {
    this.#transport.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}
