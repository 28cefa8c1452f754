/** What the security team and operators ask. Each question goes to every running broker. */

import { idOf } from '../deployment/policy.ts';
import { START, sleep } from '../deployment/virtual-time.ts';
import { alarmsOf, checkAlarms } from '../model/alarms.ts';
import { Answer, sum } from '../model/answers.ts';
import { DAY, KEYS, MINUTE, POOL, RETENTION_DAYS, ROTATE_EVERY } from '../model/terms.ts';
import type { KeyVersion, World } from '../world.ts';
import { type Actions, action } from './action.ts';
import { requireAlarm } from './deadlines.ts';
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

/** Prefers the versions that have something to count. */
function usedVersions({ model }: World, versions: KeyVersion[]): KeyVersion[] {
  const used = versions.filter(({ key, version }) =>
    model.uses.some((use) => use.key === key && use.response?.version === version),
  );
  return used.length > 0 ? used : versions;
}

/** Checks that no broker of a healthy deployment raises an alarm. */
export async function checkStatus(world: World): Promise<boolean> {
  const statuses = [];
  const isAnswered = await askEveryBroker(world, 'status', (answer, status) => {
    answer.checkListing(
      'drain',
      status.tokens.filter(({ state }) => state === 'draining').map(({ name }) => name),
    );
    statuses.push(status);
  });
  for (const status of statuses) checkAlarms(world.model, status, statuses);
  return isAnswered;
}

export const QUESTIONS: Actions = {
  'ask-uses': action(2, async (turn) => {
    const { key, version, name } =
      turn.pick(usedVersions(turn.world, await turn.world.versions(turn.host, pickKey(turn)))) ?? {};
    return (
      name !== undefined &&
      (await askEveryBroker(turn.world, `keys uses ${name}`, (answer) => answer.checkUses(key, version)))
    );
  }),

  'ask-outstanding': action(3, async ({ world, host }) => {
    let isAnswered = false;
    for (const { key, version, name } of usedVersions(world, await world.versions(host, KEYS.data)).slice(
      -3,
    )) {
      const check = (answer: Answer) => {
        answer.checkOutstanding(key, version);
        answer.checkLastRead(key, version);
      };
      if (await askEveryBroker(world, `keys outstanding ${name}`, check)) isAnswered = true;
    }
    return isAnswered;
  }),

  'ask-unused': action(1, async ({ world }) => {
    if (world.model.clocks.wrongDates > 0) return false;
    const since = world.model.now() - DAY;
    const line = `keys unused --since ${new Date(since).toISOString()}`;
    return await askEveryBroker(world, line, (answer) => answer.checkUnused(since));
  }),

  'ask-count': action(1, async ({ world, pick }) => {
    const also = world.restoredFrom && pick([true, true, false]) ? ` --also ${world.restoredFrom}/log` : '';
    // A wrong clock can move entries into or out of a period.
    const periods = world.model.clocks.wrongDates > 0 ? [0] : [0, pick([1, RETENTION_DAYS - 3])];
    const operations = ['encrypt', 'generate-data-key', 'sign', 'sign-jwt', 'mac'];
    const filter = operations.map((operation) => `--operation ${operation}`).join(' ');
    let isAnswered = false;
    for (const days of periods) {
      const since = days && world.model.now() - days * DAY;
      const period = since ? ` --since ${new Date(since).toISOString()}` : '';
      const line = `audit query --kind key-use ${filter} --performed yes${period}${also} --count`;
      const check = (answer, { total }) =>
        answer.checkAllowed(total, (use) => operations.includes(use.operation), since);
      if (await askEveryBroker(world, line, check)) isAnswered = true;
    }
    return isAnswered;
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
      if (world.model.clocks.wrongUntil > world.model.now()) {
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
    askAboutSpends(world, 'policy limits', (answer) => answer.checkLifetimeBudgets()),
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
    askEveryBroker(world, 'certificates list --revoked --limit 1000', (answer, { certificates = [] }) =>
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
    const { situation, now } = world.model;
    if (!situation.isHealthy) return false;
    // Scheduled work needs a moment to catch up after a jump in time.
    await world.pass(2 * MINUTE);
    const isAnswered = await checkStatus(world);
    const newest = world.deployment.hosts[0].versions(KEYS.jwt).at(-1);
    const isDue = newest.state === 'active' && now() - Date.parse(newest.stateSince) > ROTATE_EVERY + DAY;
    if (isDue) await requireAlarm(world, KEYS.jwt, `${KEYS.jwt} is not rotated`);
    return isAnswered;
  }),

  /** `status` must show an accident that has lasted for some minutes. */
  'ask-accidents': action(2, async ({ world, host }) => {
    const { hosts, hsms } = world.deployment;
    for (const ms of [2 * MINUTE, 2 * MINUTE]) await world.pass(ms);
    const { answer } = await world.command(host, 'status');
    if (answer === undefined) return false;
    const silent = hosts.filter(({ broker, isPartitioned }) => broker === undefined || isPartitioned);
    const names = host.isPartitioned ? ['cluster-database-unreachable'] : silent.map(({ origin }) => origin);
    const shown = alarmsOf(answer).flatMap(({ id, about }) => [id, ...about]);
    const hidden = names.filter((name) => !shown.includes(name));
    for (const { name, state } of answer.tokens) {
      if (hsms[name]?.condition === 'unreachable' && state === 'ready') hidden.push(`token ${name}`);
    }
    for (const name of hidden) {
      world.model.verdicts.violation(
        'false-answer',
        `the status of ${host.name} hides the failure of ${name}`,
      );
    }
    return true;
  }),
};
