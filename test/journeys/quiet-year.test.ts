// @module-tag slow

/**
 * One production broker runs the jobs of docs/guides/scheduled-jobs.md for twelve months. The operator follows only the
 * printed advice. The jobs run after each event instead of nightly. Each test builds on those before it.
 */

import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { spiffeId } from './harness/site.ts';
import { commandsIn } from './quiet-year/commands.ts';
import { ARCHIVE, Deployment, EXPORTS } from './quiet-year/deployment.ts';
import { Jobs } from './quiet-year/jobs.ts';
import { LOST_LIMIT, plant, WEAKENINGS } from './quiet-year/weakenings.ts';
import { DATA } from './years/member.ts';

/** Three minutes over 30 days, so that a key that rotates every 90 days is due at the end of each quarter. */
const MONTH_DAYS = 30.002;
const NIGHTLY = 'Every night';
const MONTHLY = 'Every month';
const ORDERS = spiffeId('orders');
const CLIENTS = '/etc/lastmile/client';
const REVIEW = ['findings show', 'findings acknowledge'];

const useOf = (name: string): string => `sign ${name}/jwt claims.json --out ${name}.sig --as ${name}`;

const opened = new AsyncDisposableStack();
let deployment: Deployment;
let jobs: Jobs;
const idleClients = ['lead'];

beforeAll(async () => {
  deployment = await Deployment.create(opened);
  jobs = new Jobs(deployment);
  await deployment.work();
  await jobs.setUp();
});
afterAll(() => opened.disposeAsync());

/** Runs the workloads and every job at the end of a month, and expects them to be green after exactly this advice. */
async function endMonth(month: number, ...advice: string[]): Promise<void> {
  await deployment.passUntilDay(month * MONTH_DAYS);
  await deployment.work();
  expect.soft(await jobs.run(NIGHTLY, MONTHLY), `the advice in month ${month}`).toEqual(advice);
  // This operator fetches the CA every month. The one in certificate-expiry.test.ts waits for the nightly job.
  await deployment.run('ca renew');
  // As the page says, an idle client shows the broker that its new certificate has arrived.
  for (const name of idleClients) await deployment.run(`identity show --as ${name}`);
}

async function endDay(...advice: string[]): Promise<void> {
  expect.soft(await jobs.run(NIGHTLY), 'the advice').toEqual(advice);
}

async function addWorkload(name: string): Promise<void> {
  await deployment.propose(`workload add ${name} --key ${name}/jwt --allow sign`);
  deployment.uses.add(useOf(name));
  await deployment.work();
}

/** Restores the latest backup on an empty host, and runs the commands that `restore` prints. */
async function restore(): Promise<void> {
  const { site } = deployment;
  await site.stop('SIGKILL');
  await site.run(`rm -r ${DATA}; mv ${ARCHIVE} old-archive; mkdir -m 700 ${ARCHIVE}`);
  const printed = await deployment.run(`restore ${jobs.backup} --verifier-key @log.vkey --reason INC-77`);
  site.editConfig(({ audit }) => {
    audit.origin = /^origin: +(\S+)/m.exec(printed)?.[1];
  });
  await deployment.start();
  // The old host is this one, so there is no other to lock out of the HSM.
  const steps = commandsIn(printed).filter((command) => !command.startsWith('tokens change-pin'));
  for (const step of steps) {
    const further = commandsIn(await deployment.run(step));
    for (const command of further.filter((one) => one.startsWith('keys rotation resume'))) {
      await deployment.run(command);
    }
  }
  await deployment.run('audit verifier-key --out log.vkey');
  await deployment.until(() => deployment.work());
}

describe('ordinary months', () => {
  it('the first night is green', () => endDay());

  it('month 1: a new workload leaves the jobs green', async () => {
    await endMonth(1);
    await addWorkload('billing');
    await endDay();
  });

  it("month 2: the workload's first use is a finding until it is acknowledged", () => endMonth(2, ...REVIEW));

  it('month 3: holidays, a second sink and a rotation in progress leave the jobs green', async () => {
    // Its team is away, so its rule goes unused for more than 90 days.
    deployment.uses.delete(useOf('billing'));
    idleClients.push('billing');
    await deployment.changePolicy(({ calendars }) => calendars.holidays.push('05-01', '08-15'));
    await deployment.changeConfig(({ audit }) =>
      audit.sinks.push({ name: 'second', format: 'jsonl', file: `${EXPORTS}/second.jsonl` }),
    );
    await endMonth(3);
    expect(await deployment.broker.states('orders/jwt')).toEqual(['active', 'pre-activation']);
  });

  it('month 4: the rotation ends, and that of the log key begins', async () => {
    await deployment.passUntilDay(4 * MONTH_DAYS - 1);
    await deployment.run('audit rotate-key --overlap 7d --reason planned');
    await deployment.until(async () =>
      expect(await deployment.broker.states('lastmile/log')).toHaveLength(2),
    );
    await endMonth(4);
  });

  it('months 5 and 6: the log is pruned, and its archive answers for the whole time', async () => {
    await endMonth(5);
    await endMonth(6);
    await deployment.until(() => deployment.site.run(`test -s ${DATA}/audit/pruned`));
    expect(await deployment.broker.states('lastmile/log')).toEqual(['deactivated', 'active']);
    const uses = await deployment.run(
      'audit query --key billing/jwt --operation sign --since 200d --as auditor',
    );
    expect(uses).toContain(spiffeId('workload/billing'));
  });
});

describe('a restore', () => {
  let restoreLimit: () => Promise<void>;

  it('month 7: a rule loses its limit, and the host is lost half a day after the next backup', async () => {
    await endMonth(7);
    restoreLimit = await plant(deployment, LOST_LIMIT);
    jobs.backup = 'backups/last';
    await deployment.run(`backup create ${jobs.backup}`);
    await deployment.passUntilDay(7 * MONTH_DAYS + 0.5);
    await restore();
  });

  it('the monthly jobs are green once the gap is accepted', async () => {
    await deployment.passUntilDay(7 * MONTH_DAYS + 1);
    await deployment.work();
    expect(await jobs.run(MONTHLY)).toEqual(['audit accept-gap', '--since', '--from']);
  });

  it('the first baseline still shows the weakening that happened in the accepted gap', async () => {
    const red = await jobs.posture();
    await restoreLimit();
    expect(red).toMatchObject({ code: 1, err: expect.stringContaining(LOST_LIMIT.named) });
  });

  it('the accepted gap takes the only new baseline of the year', async () => {
    await endDay('audit posture');
    await endDay();
  });

  it.each(WEAKENINGS)('despite the accepted gap, posture is red while $name', async (weakening) => {
    const revert = await plant(deployment, weakening);
    const red = await jobs.posture();
    await revert();
    const green = await jobs.posture();
    expect.soft(red).toMatchObject({ code: 1, err: expect.stringContaining(weakening.named) });
    expect.soft(green.code, green.err).toBe(0);
  });

  it('month 8: only a conclusion that reaches into the gap needs a shorter period', () =>
    endMonth(8, '--since', '--from'));
});

describe('an incident', () => {
  const impact = `audit impact --workload ${ORDERS} --since 7d --as auditor`;
  const theft =
    'sign-jwt orders/jwt claims.json --lifetime 15m --as orders --certificate stolen.pem --private-key stolen.key';

  it('month 9: two commands lock out the thief of a workload key, and its owner works again', async () => {
    await endMonth(9);
    await deployment.passUntilDay(9 * MONTH_DAYS + 10);
    await deployment.site.run(`cp ${CLIENTS}/orders.pem stolen.pem; cp ${CLIENTS}/orders_key.pem stolen.key`);
    await deployment.run(theft);
    expect.soft((await deployment.attempt(impact)).out).toMatch(/Not\s+contained/);

    await deployment.run(`freeze workload ${ORDERS} --reason INC-12`);
    await deployment.run(`unfreeze workload ${ORDERS} --new-credentials --reason INC-12`);
    await deployment.run('ca renew orders --new-key');
    await deployment.work();
    expect((await deployment.attempt(theft)).err).toContain('CREDENTIAL_FROZEN');
  });

  it('impact and the incident report call it contained, and the jobs are green', async () => {
    await deployment.passUntilDay(9 * MONTH_DAYS + 11);
    await deployment.work();
    for (const report of [impact, 'incident report INC-12 --as auditor']) {
      const { code, out, err } = await deployment.attempt(report);
      expect.soft(code, err).toBe(0);
      expect.soft(out, report).toMatch(/Contained\s+at\s+the\s+broker/);
      expect.soft(out, report).not.toMatch(/freeze\s+credential/);
    }
    await endDay();
  });

  it("month 10: the owner's trail verifies despite the thief's refused request, and a further workload changes nothing", async () => {
    await endMonth(10);
    await addWorkload('shop');
    await endDay();
  });

  it('month 11: its first use is reviewed', () => endMonth(11, ...REVIEW));

  it('month 12: the year ends green', () => endMonth(12));
});
