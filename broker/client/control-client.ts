/** What operators, auditors and approvers call on the control gateway: every method of Admin, Audit and Approvals. */

import type { AdminDefinition } from '../proto/gen/lastmile/v1/Admin.ts';
import type { ApprovalsDefinition } from '../proto/gen/lastmile/v1/Approvals.ts';
import type { AuditDefinition } from '../proto/gen/lastmile/v1/Audit.ts';
import {
  type AdminMethod,
  APPROVALS_MESSAGES,
  type ApprovalsMethod,
  type AuditMethod,
} from '../proto/methods.ts';
import { openTransport } from './identity/open.ts';
import type { CallOptions, ConnectOptions, Transport } from './transport/transport.ts';
import { type RequestOf, type ResponseOf, unaryMethod } from './unary-method.ts';

/** A page of the longest query: 1000 entries of at most 65,535 bytes (C2SP tlog-tiles). */
const MAX_RESPONSE_BYTES = 68 * 1024 * 1024;

/** @throws as `connect` of client.ts does */
export async function connectControl(options: ConnectOptions): Promise<ControlClient> {
  return new ControlClient(await openTransport(options, MAX_RESPONSE_BYTES));
}

/** Calls reject with LastmileError and nothing else. */
export class ControlClient implements AsyncDisposable {
  readonly #transport: Transport;

  /** Use `connectControl`. */
  constructor(transport: Transport) {
    this.#transport = transport;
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
    return this.#transport.unary(method, request as In & object, options);
  }

  close(): void {
    this.#transport.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}
