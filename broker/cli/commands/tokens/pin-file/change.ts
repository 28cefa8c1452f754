/**
 * Implements `tokens change-pin --new-pin-file`, which runs the steps of a manual PIN change on the broker's host.
 *
 * 1. Copy the new PIN to a staged file beside the PIN file.
 * 2. Name that file as `next_pin`, and reload.
 * 3. Have the broker change the token's PIN, during a drain if the token needs one.
 * 4. Write the new PIN to the PIN file, and have the broker log in from there.
 * 5. Remove `next_pin`, and then the staged file.
 *
 * At every moment, a file that lastmile.yaml names has the token's PIN: the old PIN is overwritten only after a login
 * with the new one, and the staged file is removed only while the broker uses `pin`. The files and the broker's plan show
 * which steps are done, so the same command resumes.
 */

import { existsSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { profileOf } from '../../../../../hsm-adapters/profiles/token-profile.ts';
import { lastmile, shellPath } from '../../../../base/command-hint.ts';
import type { ControlClient } from '../../../../client/control-client.ts';
import { LastmileError } from '../../../../client/transport/errors.ts';
import { CliError, EXIT } from '../../../../common/errors/cli-error.ts';
import { lockPrivateFile } from '../../../../common/fs/private-database.ts';
import type { TokenChange__Output } from '../../../../proto/gen/lastmile/v1/TokenChange.ts';
import type { TokenStatus__Output } from '../../../../proto/gen/lastmile/v1/TokenStatus.ts';
import { queryDeployment } from '../../../broker-files/deployment.ts';
import { confirm } from '../../../shared/confirm.ts';
import type { CliContext } from '../../../shared/context.ts';
import { printable } from '../../../shared/output.ts';
import { confirmDrain, findToken, waitUntilIdle } from '../../../shared/token-drain.ts';
import { readNewPin } from './new-pin.ts';
import { NextPinSetting } from './next-pin-setting.ts';
import { PinFiles } from './pin-files.ts';
import { isSameFile, ownToken, refusal, replaceablePinFile, statIfPresent } from './refusals.ts';

interface Flags {
  readonly instance: string;
  readonly reason: string;
  readonly newPinFile: string;
  readonly othersHold?: boolean | undefined;
  readonly stranded?: number | undefined;
}

export interface PinFileOutcome extends TokenChange__Output {
  readonly pinFile: string;
  /** False if the PIN file had the new PIN before, and no change was unfinished. */
  readonly changed: boolean;
}

/** What every step needs. */
interface Change {
  readonly context: CliContext;
  readonly client: ControlClient;
  readonly flags: Flags;
  readonly token: string;
  readonly needsDrain: boolean;
  readonly pin: string;
  readonly files: PinFiles;
  readonly setting: NextPinSetting;
}

const FAILURES = 'docs/reference/token-maintenance.md#failures-during-a-pin-change';
const POLL_MS = 100;
/** Covers one of the broker's own retries of a failed step, which come every 15 seconds. */
const RETRY_WAIT_MS = 20_000;
const SQLITE_BUSY = 5;

/** @param word the token's name or serial */
export async function changePinFile(
  context: CliContext,
  client: ControlClient,
  word: string,
  flags: Flags,
): Promise<PinFileOutcome> {
  const pin = await readNewPin(context, flags.newPinFile);
  const { token } = await planOf(client, word);
  const deployment = await queryDeployment(context, flags.instance, client);
  const settings = ownToken(deployment, token);
  const files = new PinFiles(replaceablePinFile(deployment, settings));
  requireOwnCopy(resolve(context.cwd, flags.newPinFile), files);
  using _lock = lockInstance(deployment.config.directory);
  const setting = new NextPinSetting({ context, client }, deployment, settings, files);
  const needsDrain = profileOf({ settings })?.loginPerSession === true;
  const changed = await run({ context, client, flags, token, needsDrain, pin, files, setting });
  return { ...(await planOf(client, token)), pinFile: files.current, changed };
}

/** Returns false if there was nothing to do. */
async function run(change: Change): Promise<boolean> {
  const { context, files, pin, setting } = change;
  if (files.isStaged) await requireSamePin(change);
  else await requireNoPlan(change);
  if (!files.isStaged && (await files.has('current', pin))) return false;
  await setting.requireNoOtherEdits();
  await confirmOthersHold(change);
  const stranded = await planDrain(change);

  await files.removeLeftovers();
  // The broker withholds a `next_pin` file that was rewritten, even with the same content.
  if (!files.isStaged) await files.write('staged', pin);
  try {
    await setting.add();
    await changeOnToken(change, stranded);
    await undrain(change);
    await moveToPinFile(change);
    await cleanUp(change);
    return true;
  } catch (error) {
    context.warn?.(
      (await tryToUndo(change, error))
        ? `the command has undone its steps, and left ${files.current} as it was; see ${FAILURES}`
        : `the PIN change is unfinished: keep ${files.staged}, which has the new PIN, and repeat this command`,
    );
    throw error;
  }
}

async function changeOnToken(change: Change, stranded: number | undefined): Promise<void> {
  const { client, token, flags, files } = change;
  if (await isOnToken(change)) return;
  const { reason } = flags;
  if (stranded !== undefined) {
    await files.noteDrain();
    await client.admin('DrainToken', { token, reason, stranded });
  }
  const { state, inFlight } = await startedToken(change);
  if (state === 'draining') await waitUntilIdle(client, token, inFlight);
  await client.admin('ChangePin', { token, reason, othersHold: true });
  await requireDone(change, 'next_pin');
}

/** True once a worker has logged in with the new PIN. */
async function isOnToken(change: Change): Promise<boolean> {
  if (await change.files.has('current', change.pin)) return true;
  const { pinStep, pinInUse } = await restingPlan(change);
  return pinStep === 'done' && pinInUse === 'next_pin';
}

async function moveToPinFile(change: Change): Promise<void> {
  const { client, token, flags, files, pin } = change;
  if (!(await files.has('current', pin))) await files.write('current', pin);
  // Each release allows another login attempt, so never repeat one.
  if ((await restingPlan(change)).pinInUse === 'next_pin') {
    await client.admin('ReleaseLogins', { token, reason: flags.reason, use: 'pin' });
  }
  await requireDone(change, 'pin');
}

/** Call only while the broker uses `pin`. */
async function cleanUp(change: Change): Promise<void> {
  await undrain(change);
  await change.setting.remove();
  // Somebody else may have started the change meanwhile. Without `next_pin`, nobody can.
  if (!usesOnlyPinFile(await restingPlan(change))) {
    throw new CliError(EXIT.failed, `token ${change.token} has another PIN change; see ${lastmile`status`}`);
  }
  await change.files.removeStaged();
}

/** Returns true if the token certainly has its old PIN, and every other step is undone. */
async function tryToUndo(change: Change, cause: unknown): Promise<boolean> {
  // A request without a definite answer may still take effect.
  if (cause instanceof LastmileError && cause.performed !== 'no') return false;
  try {
    if (await change.files.has('current', change.pin)) return false;
    if (!usesOnlyPinFile(await restingPlan(change))) return false;
    await cleanUp(change);
    return true;
  } catch {
    // The caller reports the first error, and that the change is unfinished.
    return false;
  }
}

function usesOnlyPinFile({ pinStep, pinInUse }: TokenChange__Output): boolean {
  return pinInUse === 'pin' && (pinStep === 'none' || pinStep === 'done');
}

/** Returns DrainToken's `stranded`, or undefined if the command need not drain the token. */
async function planDrain(change: Change): Promise<number | undefined> {
  const { context, client, token, flags } = change;
  if (!change.needsDrain) return undefined;
  if (!isServing(await startedToken(change))) return undefined;
  if (await isOnToken(change)) return undefined;
  const { sole, stranded } = await confirmDrain(context, client, token, flags.stranded);
  if (sole === 0 || stranded === sole) return stranded;
  throw new CliError(
    EXIT.failed,
    `nothing is changed for token ${token}: its PIN change needs a drain, and some keys have no other token`,
    { advice: `to let their requests fail during the change, add --stranded ${sole}` },
  );
}

/** Ends only the command's own drain. */
async function undrain({ client, token, flags, files }: Change): Promise<void> {
  if (!files.hasDrained) return;
  await client.admin('UndrainToken', { token, reason: flags.reason });
  await files.forgetDrain();
}

async function confirmOthersHold(change: Change): Promise<void> {
  const { context, client, token, flags } = change;
  const hold = lastmile`tokens hold ${(await planOf(client, token)).serial} --reason '…'`;
  await confirm(context, {
    isAgreed: flags.othersHold === true,
    question: printable(`Is this the only broker that has this PIN, or has ${hold} been run at all others?`),
    otherwise: `nothing is changed for token ${token}`,
    advice: `add --others-hold if no other broker has this PIN, or once each has run ${hold}`,
  });
}

function requireOwnCopy(given: string, { current, staged }: PinFiles): void {
  const own = [current, staged].find((path) => isSameFile(given, statIfPresent(path)));
  if (own === undefined) return;
  throw new CliError(EXIT.usage, `--new-pin-file names the broker's own file ${own}`, {
    advice: 'give the new PIN in a file of your own, and leave the current PIN in the PIN file',
  });
}

/** The token may have the staged PIN already, so no other PIN may replace it. */
async function requireSamePin({ token, files, pin }: Change): Promise<void> {
  if (await files.has('staged', pin)) return;
  throw new CliError(
    EXIT.failed,
    `nothing is changed for token ${token}: a change to a different PIN is unfinished`,
    {
      advice: `first repeat this command with that PIN; if you no longer have it, use a copy of ${shellPath(files.staged)}`,
    },
  );
}

/** A new change starts only on a token that works with its PIN file. */
async function requireNoPlan(change: Change): Promise<void> {
  const { token } = change;
  const status = await startedToken(change);
  const plan = await restingPlan(change);
  if (plan.pinAdvice !== '') throw refusal(token, plan.pinAdvice);
  if (usesOnlyPinFile(plan) && (isServing(status) || status.state === 'draining')) return;
  throw new CliError(
    EXIT.failed,
    `nothing is changed for token ${token}: ${plan.pinProblem || `it is ${status.state}`}`,
    { advice: `correct what ${lastmile`status`} reports about it, and repeat this command` },
  );
}

/** Waits until a worker has logged in with the PIN of `setting`. @throws CliError if the plan fails or stays stuck */
async function requireDone(change: Change, setting: 'pin' | 'next_pin'): Promise<void> {
  const isRetried = ({ pinStep }: TokenChange__Output) => pinStep === 'changing' || pinStep === 'changed';
  let plan = await restingPlan(change);
  const until = performance.now() + RETRY_WAIT_MS;
  while (isRetried(plan) && performance.now() < until) {
    await pause(POLL_MS);
    plan = await restingPlan(change);
  }
  if (plan.pinStep === 'done' && plan.pinInUse === setting) return;
  const why = plan.pinProblem || plan.pinAdvice || `the PIN change did not finish; see ${lastmile`status`}`;
  throw new CliError(EXIT.failed, `token ${change.token}: ${why}`);
}

async function restingPlan({ client, token }: Change): Promise<TokenChange__Output> {
  for (; ; await pause(POLL_MS)) {
    const plan = await planOf(client, token);
    if (!plan.pinRunning) return plan;
  }
}

async function planOf(client: ControlClient, word: string): Promise<TokenChange__Output> {
  const { tokens } = await client.admin('ListTokenChanges', {});
  const plan = tokens.find(({ token }) => token === word) ?? tokens.find(({ serial }) => serial === word);
  if (plan !== undefined) return plan;
  throw new CliError(EXIT.usage, 'there is no token of that name or serial', {
    advice: `${lastmile`tokens list`} shows both`,
  });
}

async function startedToken({ client, token }: Change): Promise<TokenStatus__Output> {
  for (; ; await pause(POLL_MS)) {
    const status = findToken((await client.admin('ListTokens', {})).tokens, token);
    if (status.state !== 'starting') return status;
  }
}

function isServing({ state }: TokenStatus__Output): boolean {
  return state === 'ready' || state === 'degraded';
}

/** One lock covers all tokens, because each change edits lastmile.yaml. It ends with the process. */
function lockInstance(directory: string): Disposable {
  const file = join(directory, '.pin-change.lock');
  const busy = new CliError(EXIT.failed, 'another PIN change is running, so nothing was changed', {
    advice: 'repeat this command when that one has ended',
  });
  using held = new DisposableStack();
  try {
    held.use(lockPrivateFile(file));
  } catch (error) {
    throw (error as { errcode?: number }).errcode === SQLITE_BUSY ? busy : error;
  }
  // The previous holder has removed the file that this process opened.
  if (!existsSync(file)) throw busy;
  held.defer(() => rmSync(file, { force: true }));
  return held.move();
}
