/** Calls any unary method of the KeyUse service with its protobuf messages. */

import { declaredMethods, messageType } from '../proto/codec.ts';
import { isGuessLimited } from './envelope/guess-limit.ts';
import { checkFields, type Fields } from './field-check.ts';
import { RESULTS } from './known-fields.ts';
import { checkedBytes, checkedObject, checkedOptions } from './transport/arguments.ts';
import { invalidRequest } from './transport/errors.ts';
import type { CallOptions, RequestContext, Transport } from './transport/transport.ts';
import { unaryMethod } from './unary-method.ts';
import { assertValid, type Verdict } from './verification.ts';

interface SharedFields {
  readonly ciphertext?: unknown;
  readonly requestId?: Uint8Array | string;
  readonly waitForApproval?: boolean;
  readonly context?: (RequestContext & Pick<CallOptions, 'toolIsDefault'>) | null;
}

/** @throws LastmileError */
export async function callByName(
  transport: Transport,
  name: string,
  given: unknown,
  options: CallOptions,
): Promise<Record<string, unknown>> {
  const unary = declaredMethods(['KeyUse']).filter(({ streaming }) => !streaming);
  const declared = unary.find((method) => method.name === name);
  if (declared === undefined) {
    throw invalidRequest(`\`method\` must be one of ${unary.map((method) => method.name).join(', ')}`);
  }
  const request = checkedObject(given, 'request') as SharedFields;
  checkFields(name, request, { fields: fieldsOf(messageType(declared.requestType)), results: RESULTS });
  const chargesRetries = isGuessLimited(checkedBytes(request.ciphertext ?? [], 'ciphertext'));
  const method = { ...unaryMethod<object, Record<string, unknown>>('KeyUse', name), chargesRetries };
  const response = await transport.unary(method, request, withOptionsOf(request, checkedOptions(options)));
  if (name === 'Verify') assertValid('signature', response as object as Verdict);
  if (name === 'VerifyMac') assertValid('MAC', response as object as Verdict);
  return response;
}

/** The transport writes these fields from the call's options, and would otherwise replace the request's own. */
function withOptionsOf(
  { requestId, waitForApproval, context }: SharedFields,
  options: CallOptions,
): CallOptions {
  const { toolIsDefault, ...parts } = context ?? {};
  const set = Object.entries(parts).filter(([, value]) => value !== '');
  return {
    ...(requestId?.length ? { requestId } : {}),
    ...(waitForApproval && { waitForApproval }),
    toolIsDefault,
    ...options,
    context: { ...Object.fromEntries(set), ...options.context },
  };
}

function fieldsOf(type: ReturnType<typeof messageType>): Fields {
  const fields: Record<string, true | Fields> = {};
  for (const { name } of type.oneofsArray) fields[name] = true;
  for (const { name, resolvedType } of type.fieldsArray) {
    fields[name] = resolvedType !== null && 'fieldsArray' in resolvedType ? fieldsOf(resolvedType) : true;
  }
  return fields;
}
