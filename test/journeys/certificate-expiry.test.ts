// @module-tag slow

/** An operator whose CA is offline relies on the nightly job. A service has its own copy of its files. Each test builds on those before it. */

import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { IS_ROOT } from '../with-tools/deploy/own-root.ts';
import { softHsmToken } from './harness/tokens.ts';
import { commandsIn } from './quiet-year/commands.ts';
import { DATA, Member } from './years/member.ts';

const JOB = 'status --certificates --timeout 60';
const SIGN = 'sign billing/jwt /etc/os-release --out last.sig --instance service';

describe.runIf(IS_ROOT)('certificates that are renewed by hand (needs root)', { timeout: 300_000 }, () => {
  const opened = new AsyncDisposableStack();
  let broker: Member;

  const until = (check: () => Promise<unknown>) => vi.waitFor(check, { timeout: 60_000, interval: 300 });

  async function passDays(days: number): Promise<void> {
    broker.clock.pass(days * 86_400);
    await until(async () => expect(await broker.json('tokens list')).toMatchObject([{ state: 'ready' }]));
  }

  async function expectDue(...names: string[]): Promise<void> {
    const { code, out } = await broker.attempt(`${JOB} --json`);
    const due: { name: string }[] = JSON.parse(out).due;
    expect(due.map(({ name }) => name.split('/').at(-1)).sort()).toEqual(names);
    expect(code).toBe(names.length === 0 ? 0 : 1);
  }

  beforeAll(async () => {
    broker = await Member.create(opened, 'main');
    await broker.init(softHsmToken(broker.site, 'hsm', 0), broker.site);
    await broker.site.start();
    await until(async () => expect(await broker.states('lastmile/log')).toContain('active'));
    for (const name of ['billing', 'idle', 'frozen']) {
      await broker.run(`workload add ${name} --key billing/jwt --allow sign`);
    }
    await broker.run('keys mine --as frozen');
    await broker.run('freeze workload spiffe://prod.example/workload/frozen --reason unused');
    await broker.site.run(`mkdir service offline safe backup; mv lastmile-ca offline/
      tar -C /etc/lastmile -c client/billing{.json,.pem,_key.pem} svid/svid_bundle.pem | tar -C service -x`);
    await broker.run(SIGN);
  }, 300_000);
  afterAll(() => opened.disposeAsync());

  it('the job passes on day 59, when nothing needs the CA', async () => {
    await passDays(59);
    await expectDue();
    expect(await broker.json('ca renew --if-due')).toMatchObject({ changed: false });
  });

  it('the job fails on day 70, until the service has the renewed file', async () => {
    await passDays(11);
    await expectDue('billing', 'broker.certificate', 'idle', 'operator');
    await broker.run('status');
    const { out } = await broker.attempt(JOB);
    for (const command of commandsIn(out)) await broker.run(command.replace('CA_DIR', 'offline/lastmile-ca'));
    await until(() => expectDue('billing'));

    const [, from, to] = /copy (\S+) to (\S+)/.exec((await broker.attempt(JOB)).out) ?? [];
    await broker.site.run(`cp ${from} service/${to}`);
    await until(() => broker.run(SIGN));
    await expectDue();
  });

  it('the host-loss runbook works from an archive whose certificates have all expired', async () => {
    const { site } = broker;
    const fill = {
      '/mnt/': `${site.path('.')}/`,
      '/media/': `${site.path('.')}/`,
      ' etc/systemd/system/lastmile*': '',
    };
    const instead = {
      dpkg: () => undefined,
      'systemctl daemon-reload': () => undefined,
      'systemctl enable': () => site.start(),
    };
    await broker.run('audit verifier-key --out log.vkey');
    await broker.run('backup create backup/sunday');
    await site.guide('docs/guides/backup-restore.md', { fill }).next("Keep the host's");
    await site.stop('SIGKILL');
    await site.run(`rm -r ${DATA} /etc/lastmile`);
    broker.clock.pass(91 * 86_400);

    const runbook = site.guide('docs/runbooks/machine-lost.md', { fill, instead });
    await runbook.follow('Prepare the host');
    const restored = await site.run(runbook.take('1.', { ' --entries audit.jsonl': '' }));
    await runbook.next('2.', { NEW_ORIGIN: /^origin: +(\S+)/m.exec(restored)?.[1] ?? '' });
    await runbook.follow('3.');
    await runbook.next('8.');
    await expectDue();
  });

  it("the expired service's error says what to run where, and which files to copy", async () => {
    const { err } = await broker.attempt(SIGN);
    const advice = err.replaceAll('NAME', 'billing');
    const [, command, ...files] =
      /`lastmile ([^`]+)` on the broker's host, and copies (\S+) and (\S+)/.exec(advice) ??
      expect.unreachable(err);
    await broker.run(`${command} --ca-dir offline/lastmile-ca`);
    for (const file of files) await broker.site.run(`cp /etc/lastmile/${file} service/${file}`);
    await broker.run(SIGN);
  });
});
