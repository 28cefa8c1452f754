/** What the security team and operators ask. Each question goes to every running broker. */

import { idOf } from '../deployment/policy.ts';
import { START, sleep } from '../deployment/virtual-time.ts';
import { alarmsOf } from '../model/alarms.ts';
import { Answer, sum } from '../model/answers.ts';
import { DAY, KEYS, MINUTE, POOL } from '../model/terms.ts';
import type { World } from '../world.ts';
import { type Actions, action } from './action.ts';
import { pickKey } from './keys.ts';

const SINCE_THE_START = `--since ${new Date(START - 7 * DAY).toISOString()}`;

/** Calls `check` with each answer that claims to be complete. Returns true if there was one. */
async function askEveryBroker(
  world: World,
  line: string,
  check: (answer: Answer, json: unknown) => void,
): Promise<boolean> {
  // A report's period excludes the present millisecond.
  await sleep(1);
  let isAnswered = false;
  for (const host of world.deployment.running) {
    const result = await world.command(host, line);
    const answer = new Answer(world.model, host.name, result);
    if (!answer.checkExit()) continue;
    check(answer, result.answer);
    isAnswered = true;
  }
  return isAnswered;
}

/** A healthy replica may be half a second old. */
async function askAboutSpends(world: World, line: string, check: (answer: Answer) => void): Promise<boolean> {
  await sleep(600);
  return await askEveryBroker(world, line, check);
}

export const QUESTIONS: Actions = {
  'ask-uses': action(2, async (turn) => {
    const { key, version, name } = turn.pick(await turn.world.versions(turn.host, pickKey(turn))) ?? {};
    return (
      name !== undefined &&
      (await askEveryBroker(turn.world, `keys uses ${name}`, (answer) => answer.checkUses(key, version)))
    );
  }),

  'ask-outstanding': action(3, async ({ world, host, pick }) => {
    const { key, version, name } = pick(await world.versions(host, KEYS.data)) ?? {};
    return (
      name !== undefined &&
      (await askEveryBroker(world, `keys outstanding ${name}`, (answer) =>
        answer.checkOutstanding(key, version),
      ))
    );
  }),

  'ask-count': action(1, ({ world, pick }) => {
    const [key, operation] = pick([
      [KEYS.data, 'encrypt'],
      [KEYS.code, 'sign'],
    ]);
    const line = `audit query --kind key-use --key ${key} --operation ${operation} --performed yes --count`;
    return askEveryBroker(world, line, (answer) => answer.checkAllowed(key, operation));
  }),

  'ask-denials': action(1, ({ world }) =>
    askEveryBroker(
      world,
      `audit query --workload ${idOf('stranger')} --reason POLICY_DENIED --count-by key`,
      (answer, { groups }) => answer.checkDenials('stranger', sum(groups.map(({ denied }) => denied))),
    ),
  ),

  'ask-report': action(0.3, ({ world }) =>
    askEveryBroker(world, `audit report ${SINCE_THE_START}`, (answer, { refused }) => {
      // A report ends now, so it misses the entries that a wrong clock has dated later.
      if (world.model.spends.wrongClockUntil > world.model.now()) {
        world.model.verdicts.excuse('wrongClock');
        return;
      }
      const rows = refused.filter(({ workload }) => workload === idOf('stranger'));
      answer.checkDenials('stranger', sum(rows.map(({ count }) => count)));
    }),
  ),

  /** The command exits 4 if it concludes that no broker made the signature. */
  'find-signature': action(1, async ({ world, pick }) => {
    const item = pick(
      world.model.holdings.of(KEYS.code).filter(({ madeBy }) => madeBy.unnoticed === undefined),
    );
    if (item === undefined) return false;
    const file = world.deployment.write('signature', item.bytes);
    return await askEveryBroker(world, `audit find --signature ${file}`, () => undefined);
  }),

  'verify-log': action(0.3, ({ world }) => askEveryBroker(world, 'audit verify', () => undefined)),
  reconcile: action(0.3, ({ world }) => askEveryBroker(world, 'audit reconcile', () => undefined)),
  'ask-budgets': action(0.5, ({ world }) =>
    askAboutSpends(world, 'policy limits', (answer) => answer.checkLifetimeBudget()),
  ),
  'ask-pool': action(0.5, ({ world }) =>
    askAboutSpends(world, `keys pool list ${POOL}`, (answer) => answer.checkPool()),
  ),

  'ask-freezes': action(1, ({ world }) =>
    askEveryBroker(world, 'freezes', (answer, freezes) =>
      answer.checkListing(
        'freeze',
        freezes.map(({ kind, subject }) => `${kind} ${subject}`),
      ),
    ),
  ),

  'ask-revocations': action(0.5, ({ world }) =>
    askEveryBroker(world, 'certificates list --revoked', (answer, { certificates = [] }) =>
      answer.checkListing(
        'revoke',
        certificates.map(({ serial }) => serial),
      ),
    ),
  ),

  'ask-policy': action(1, ({ world }) =>
    askEveryBroker(world, 'policy show', (answer, { policyHash }) =>
      answer.checkListing('activate', [policyHash]),
    ),
  ),

  status: action(1.5, async ({ world }) => {
    const { situation, verdicts } = world.model;
    if (!situation.isHealthy) return false;
    // Scheduled work needs a moment to catch up after a jump in time.
    await world.pass(2 * MINUTE);
    const statuses = [];
    const isAnswered = await askEveryBroker(world, 'status', (answer, status) => {
      answer.checkListing(
        'drain',
        status.tokens.filter(({ state }) => state === 'draining').map(({ name }) => name),
      );
      statuses.push(status);
    });
    const alarms = statuses.flatMap((status) => alarmsOf(status, statuses, situation.hasCrashed));
    for (const alarm of alarms) verdicts.violation('false-alarm', alarm);
    return isAnswered;
  }),
};
