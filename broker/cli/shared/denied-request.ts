/** Collects the details of a denied request as its error propagates, and builds the `policy explain` command for it. */

import type { RequestContext } from '../../../policy/names/request-context.ts';
import type { LastmileError } from '../../client/transport/errors.ts';
import { lastmileLine, withOptions } from '../../common/command-hint.ts';

/** The options of `policy explain`. */
interface DeniedRequest extends RequestContext {
  readonly workload?: string | undefined;
  readonly operation?: string | undefined;
  readonly key?: string | undefined;
  readonly algorithm?: string | undefined;
  readonly evidence?: string | undefined;
}

const requests = new WeakMap<object, DeniedRequest>();

export function isDenial(error: unknown): error is Error {
  return error instanceof Error && 'reason' in error && error.reason === 'POLICY_DENIED';
}

/** Adds details to a denial. Earlier details win, because they come from closer to the call. */
export function noteDenial(error: unknown, details: DeniedRequest): void {
  if (isDenial(error)) requests.set(error, { ...details, ...requests.get(error) });
}

/** Returns a `catch` handler that adds details to a denial and rethrows. */
export function deniedAs(details: DeniedRequest): (error: unknown) => never {
  return (error) => {
    noteDenial(error, details);
    throw error;
  };
}

/** Returns undefined unless a workload was denied a key operation. */
export function explainCommand(error: LastmileError): string | undefined {
  const { entry } = error.metadata;
  if (entry !== undefined) return lastmileLine`policy explain --entry ${entry}`;
  // An older broker names no entry, so describe the request as far as it is known.
  const { workload, operation, ...rest } = requests.get(error) ?? {};
  if (workload === undefined || operation === undefined) return undefined;
  const options = Object.fromEntries(Object.entries(rest).filter(([, value]) => value));
  return withOptions(lastmileLine`policy explain --workload ${workload} --operation ${operation}`, options);
}
