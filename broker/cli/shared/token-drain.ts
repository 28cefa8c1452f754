/** Reports what a drain costs, has the user confirm it, and waits for a drained token's last operations. */

import { setTimeout as pause } from 'node:timers/promises';
import { lastmile } from '../../base/command-hint.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { TokenStatus__Output } from '../../proto/gen/lastmile/v1/TokenStatus.ts';
import { confirm } from './confirm.ts';
import type { CliContext } from './context.ts';
import { printable, write } from './output.ts';
import { whileSelfTestsProgress } from './self-test-progress.ts';

const POLL_MS = 200;

/** Returns how many keys have no other token, and how many the user accepts to leave so. `given` is `--stranded`. */
export async function confirmDrain(
  context: CliContext,
  client: ControlClient,
  token: string,
  given: number | undefined,
): Promise<{ readonly sole: number; readonly stranded: number }> {
  const listed = await whileSelfTestsProgress(client, () =>
    client.admin('ListTokens', { beforeDrain: token }),
  );
  const before = findToken(listed.tokens, token);
  await write(context.stderr, `${lossText(before)}\n`);
  if (before.keysLeftSlow.length > 0) context.warn?.(slownessText(before));
  return { sole: before.soleKeys.length, stranded: given ?? (await confirmStrandedKeys(context, before)) };
}

/** Resolves to the number of operations in flight, once that is 0. */
export async function waitUntilIdle(client: ControlClient, token: string, inFlight: number): Promise<number> {
  let left = inFlight;
  while (left > 0) {
    await pause(POLL_MS);
    left = findToken((await client.admin('ListTokens', {})).tokens, token).inFlight;
  }
  return left;
}

function lossText({ name, state, capacityPercent, soleKeys }: TokenStatus__Output): string {
  // Check `soleKeys` even if the token is not serving: it may be the last one of some keys that is not drained.
  if (state !== 'ready' && state !== 'degraded' && soleKeys.length === 0)
    return printable(`${name} is ${state}, so draining it removes no capacity`);
  const keys =
    soleKeys.length === 0
      ? 'every key on it has another serving token'
      : `${soleKeys.length} ${soleKeys.length === 1 ? 'key has' : 'keys have'} no other serving token: ${soleKeys.join(', ')}`;
  return printable(`draining ${name} removes ${capacityPercent} % of capacity; ${keys}`);
}

function slownessText({ name, keysLeftSlow }: TokenStatus__Output): string {
  const count = keysLeftSlow.length === 1 ? '1 key has' : `${keysLeftSlow.length} keys have`;
  const undo = lastmile`tokens undrain ${name} --reason '…'`;
  return printable(
    `without ${name}, ${count} only slow tokens, so their requests may miss their deadlines: ${keysLeftSlow.join(', ')}; ${lastmile`status`} names those tokens, and ${undo} ends the drain`,
  );
}

/** Returns the number of keys that the user confirms may be left without a token, or 0 if there was no prompt. */
async function confirmStrandedKeys(
  context: CliContext,
  { name, soleKeys }: TokenStatus__Output,
): Promise<number> {
  // Without a terminal, let the broker reject the drain. Its error gives the number for `--stranded`.
  if (soleKeys.length === 0 || context.stdin.isTTY !== true) return 0;
  await confirm(context, {
    isAgreed: false,
    question: `Drain ${printable(name)}, and leave these keys without a token?`,
    otherwise: 'not drained',
    advice: `add --stranded ${soleKeys.length}`,
  });
  return soleKeys.length;
}

export function findToken(tokens: readonly TokenStatus__Output[], name: string): TokenStatus__Output {
  const token = tokens.find((candidate) => candidate.name === name);
  if (token === undefined) throw new CliError(EXIT.usage, `there is no token ${printable(name)}`);
  return token;
}
