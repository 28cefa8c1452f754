/** Provides the policy loading, the access model and the table formatting that the review commands share. */

import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import { AccessModel } from '../../../../policy/review/access-model.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { LastmileError } from '../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { GetAccessResponse__Output } from '../../../proto/gen/lastmile/v1/GetAccessResponse.ts';
import { loadedPolicy, readPolicyToJudge } from '../../input/policy-file.ts';
import type { CliContext } from '../../shared/context.ts';
import { table } from '../../shared/output.ts';

export type Access = GetAccessResponse__Output;

/** Loads the `--policy` file if given, otherwise the active policy. */
export async function reviewedPolicy(
  context: CliContext,
  file: string | undefined,
  access: Access | undefined,
): Promise<ReturnType<typeof loadedPolicy>> {
  const administrators = access?.administrators;
  if (file !== undefined) return readPolicyToJudge(context, file, administrators);
  if (access === undefined)
    throw new CliError(EXIT.usage, 'a copy of the log does not include the policy: give it with --policy');
  return activePolicy(access);
}

export function modelOf(loaded: LoadedPolicy, { abilities, frozen, now }: Access): AccessModel {
  return new AccessModel(loaded, { abilities, frozen, now: Date.parse(now) });
}

/** Returns who can do what under the active policy. */
export function activeModel(access: Access): AccessModel {
  return modelOf(activePolicy(access).loaded, access);
}

/** For an answer that needs neither `Audit.GetAccess` nor a policy that this release can load. */
export async function modelIfReadable(
  client: Pick<ControlClient, 'audit'> | undefined,
): Promise<AccessModel | undefined> {
  try {
    const access = await client?.audit('GetAccess', {});
    return access && activeModel(access);
  } catch (error) {
    if (error instanceof CliError) return undefined;
    if (error instanceof LastmileError && ['POLICY_DENIED', 'CONFLICT'].includes(error.reason)) {
      return undefined;
    }
    throw error;
  }
}

function activePolicy({ policy, administrators, lastingOverlaps }: Access): ReturnType<typeof loadedPolicy> {
  const { loaded, hash } = loadedPolicy(policy, {
    file: 'the active policy',
    administrators,
    isInForce: true,
  });
  return { loaded: { ...loaded, lasting: new Set(lastingOverlaps) }, hash };
}

const MAX_ROWS = 50;

/** Reports the rows that it cuts to the runner. */
export function section<Row>(
  context: CliContext,
  title: string,
  head: readonly string[],
  rows: readonly Row[],
  cells: (row: Row) => readonly (string | number)[],
): string {
  if (rows.length === 0) return '';
  const count = Math.max(0, rows.length - MAX_ROWS);
  context.omit?.({ what: `rows of "${title}"`, count, advice: '--json has all' });
  return `\n${title} (${rows.length}):\n${table(head, rows.slice(0, MAX_ROWS).map(cells))}`;
}
