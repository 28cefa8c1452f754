/** Builds the handler of a key operation: decode the request, run it idempotently, and encode the response. */

import { contextOf, type RequestContext } from '../../../policy/names/request-context.ts';
import { contextProblem, type EncryptionContext, nonEmptyContext } from '../../base/context-limits.ts';
import type { Caller } from '../../identity/caller.ts';
import type { Call } from '../../keyuse/idempotency/call.ts';
import { declaredFields, exceedsFields } from '../../proto/codec.ts';
import type { MethodOf, OnlyFieldsOf, RequestOf, ResponseOf } from '../../proto/message-types.ts';
import type { Handler } from '../wire/handler.ts';
import { methodCodec, Unreadable } from '../wire/messages.ts';
import type { KeyUse } from './key-use.ts';

interface OperationRequest {
  readonly requestId: Uint8Array;
  readonly waitForApproval?: boolean;
  readonly emergency?: boolean;
  readonly context?: (RequestContext & { readonly toolIsDefault?: boolean }) | null;
  readonly encryptionContext?: EncryptionContext;
}

/** The methods whose request is an `OperationRequest`. */
type OperationMethod = {
  [M in MethodOf<'KeyUse'>]: RequestOf<'KeyUse', M> extends OperationRequest ? M : never;
}[MethodOf<'KeyUse'>];

const CONTEXT_BOUND: ResponseOf<'KeyUse', 'Encrypt'> = { encryptionContextBound: true };

/** Each pair of a map is a field. Decoding and sorting a megabyte of them would stall other requests. */
const MAX_FIELDS = 1024;

type Run<Request, Result> = (caller: Caller, call: Call, request: Request) => Promise<Result>;

/** Wraps `run` so that it honours the request's `request_id`, context and approval options. */
export function idempotentOperation<Request extends OperationRequest, Result extends object>(
  keyUse: Pick<KeyUse, 'once'>,
  method: string,
  run: Run<Request, Result>,
): Run<Request, Result> {
  const once = keyUse.once(method);
  return (caller, call, request) => {
    call.waitsForApproval = request.waitForApproval === true;
    call.isEmergency = request.emergency === true;
    const context = contextOf(request.context);
    call.contextProblem = contextProblem(context);
    // Invalid text must not reach the audit log.
    if (call.contextProblem === undefined) call.context = context;
    call.toolIsDefault = request.context?.toolIsDefault === true;
    return once(caller, call, request, () => run(caller, call, request));
  };
}

/** @param respond builds the response from the result. It also runs for a retry that gets a cached result. */
export function operationHandler<
  M extends OperationMethod,
  Result extends object,
  Response extends ResponseOf<'KeyUse', M> & object,
>(
  keyUse: Pick<KeyUse, 'once'>,
  method: M,
  run: Run<RequestOf<'KeyUse', M>, Result>,
  respond: ((result: Result, caller: Caller) => Response | Promise<Response>) &
    OnlyFieldsOf<ResponseOf<'KeyUse', M>, Response>,
): Handler {
  const { decode, encodeUnchecked } = methodCodec('KeyUse', method);
  const perform = idempotentOperation<RequestOf<'KeyUse', M> & OperationRequest, Result>(keyUse, method, run);
  const hasMap = Object.values(declaredFields(`lastmile.v1.${method}Request`)).some(
    (field) => 'keyType' in field,
  );
  return async (caller, call, payload) => {
    if (hasMap && exceedsFields(payload, MAX_FIELDS)) throw new Unreadable(undefined);
    const request = decode(payload) as RequestOf<'KeyUse', M> & OperationRequest;
    const response = await respond(await perform(caller, call, request), caller);
    return encodeUnchecked(
      nonEmptyContext(request.encryptionContext) ? { ...response, ...CONTEXT_BOUND } : response,
    );
  };
}
