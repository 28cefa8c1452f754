/** Defines `lastmile upgrade`, which replaces the running broker with another build. */

import { access, constants } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import type { Command } from 'commander';
import { lastmile } from '../../base/command-hint.ts';
import type { ControlClient } from '../../client/control-client.ts';
import { isRetryable, LastmileError } from '../../client/transport/errors.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import { withOverrideProof } from '../../common/state-files/override-proof.ts';
import type { Cause } from '../../proto/causes.ts';
import type { GetUpgradeResponse__Output } from '../../proto/gen/lastmile/v1/GetUpgradeResponse.ts';
import { CONTROL } from '../runner/connections.ts';
import { commandsOf, type Input } from '../runner/runner.ts';
import { REASON } from '../shared/common-options.ts';
import type { CliContext } from '../shared/context.ts';
import type { FlagsOf } from '../shared/options.ts';
import { fields, printable, write } from '../shared/output.ts';

const OPTIONS = {
  ...REASON,
  '--back': 'roll back to the build that served before the last upgrade',
} as const;

const POLL_MS = 200;
/** How long to keep polling without a response. After a failed handover, the broker may have to restart. */
const UNREACHABLE_LIMIT_MS = 90_000;

export function addUpgrade(program: Command, context: CliContext): void {
  commandsOf(program, context)('upgrade', {
    description:
      'Upgrade the running broker without failing any request. Starts the build that the original start path now resolves to. If that build cannot take over, the old one keeps serving. For operators.',
    options: OPTIONS,
    examples: [
      'lastmile upgrade --reason "0.10.0, CHG-1234"',
      'lastmile upgrade --back --reason "slower, INC-77"',
    ],
    connection: CONTROL,
    run: (client, input) => replace(client, input),
    json: ({ now, log }) => ({ ...now, log }),
    text: ({ now, log }, { flags }) =>
      fields([
        ['serving', now.program],
        ['version', now.version],
        ['process', now.pid],
        ['log entry', log?.leafIndex],
        ['rollback', now.previous === '' ? '' : lastmile`upgrade --back --reason '…'`],
        ['cannot roll back', now.noWayBack],
        ['restart needed', now.restartReason],
        [
          'next',
          flags.back ? `point ${now.installed} at this build again, because a restart runs its target` : '',
        ],
      ]),
  });
}

async function replace(client: ControlClient, { context, flags }: Input<unknown, FlagsOf<typeof OPTIONS>>) {
  const isBack = flags.back === true;
  // Fail before the upgrade starts if the caller is not allowed to poll for its outcome.
  const running = await client.admin('GetUpgrade', {});
  if (isBack) warnAll(context, running.rollbackWarnings);
  const { reason } = flags;
  const { id, program, log } = await (isBack
    ? rollBack(client, running, reason)
    : client.admin('UpgradeBroker', { reason }));
  if (flags.json !== true) await write(context.stderr, `starting ${printable(program)}\n`);
  const now = await outcomeOf(client, id);
  const serves = `${now.program} (${now.version}) is serving`;
  if (now.id !== id)
    throw new CliError(EXIT.failed, `the upgrade was interrupted and the broker restarted: ${serves}`, {
      advice: `check the broker's operational log for the cause, and ${lastmile`status`} for its health`,
    });
  if (now.state === 'failed') {
    const again = isBack ? lastmile`upgrade --back --reason '…'` : lastmile`upgrade --reason '…'`;
    throw new LastmileError(
      'CONFLICT',
      `${program} did not take over: ${now.problem}. ${serves} as before; fix the problem, then run ${again}`,
      {
        code: 'FAILED_PRECONDITION',
        performed: 'no',
        metadata: { cause: 'upgrade-refused' satisfies Cause },
      },
    );
  }
  return { now, log };
}

/** Proves access to the host if the broker asks for that. Without access, the broker's refusal says what to do. */
async function rollBack(client: ControlClient, running: GetUpgradeResponse__Output, reason: string) {
  const { rollbackNeedsHost, stateDirectory, program, previous } = running;
  const call = (override: string) => client.admin('RollBackBroker', { reason, override });
  if (!rollbackNeedsHost) return call('');
  const hasAccess = await access(stateDirectory, constants.W_OK).then(
    () => true,
    () => false,
  );
  if (!hasAccess) return call('');
  return withOverrideProof(stateDirectory, { before: program, after: previous }, call);
}

function warnAll(context: CliContext, warnings: readonly string[]): void {
  for (const warning of warnings) context.warn?.(warning);
}

/** Polls until the upgrade finishes. Either the old or the new broker may respond. */
async function outcomeOf(client: ControlClient, id: string) {
  for (let lastResponseAt = performance.now(); ; await pause(POLL_MS)) {
    try {
      const now = await client.admin('GetUpgrade', {});
      if (now.id !== id || now.state !== 'running') return now;
      lastResponseAt = performance.now();
    } catch (error) {
      const isTransient =
        (error instanceof LastmileError && error.performed === 'unknown') || isRetryable(error);
      if (!isTransient || performance.now() - lastResponseAt > UNREACHABLE_LIMIT_MS) throw error;
    }
  }
}
