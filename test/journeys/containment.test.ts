// @module-tag starts-first

/**
 * The compromise runbook contains every kind of stolen credential in a cluster of two production brokers.
 * The journey skips the runbook's waits, so it misses a stolen token that no broker has seen.
 */

import { resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { type Deployment, deploy, KEY, ORIGINS } from './containment/deployment.ts';
import { Holder } from './containment/holder.ts';
import { logIn, ROWS } from './containment/rows.ts';
import { Runbook } from './containment/runbook.ts';
import { eventually, spiffeId } from './harness/site.ts';

const ALLOWED = /^allowed$/;
/** An outage, an expiry or a malformed request does not count as containment. */
const REFUSED = /^(CREDENTIAL_FROZEN|SVID_UNTRUSTED|EVIDENCE_REPLAYED|EVIDENCE_WRONG_HOLDER|signed-out)\b/;

const opened = new AsyncDisposableStack();
const stolen = new Map<string, Holder[]>();
let deployment: Deployment;

async function expectAll(holder: Holder, wanted: RegExp, label: string) {
  const unexpected = (await holder.outcomes()).filter(([, outcome]) => !wanted.test(outcome));
  expect
    .soft(
      unexpected.map((one) => one.join(': ')),
      label,
    )
    .toEqual([]);
}

async function expectContained({ name, resume }: (typeof ROWS)[number]) {
  for (const holder of stolen.get(name) ?? expect.unreachable('the runbook did not finish'))
    await expectAll(holder, REFUSED, 'the thief after the incident');
  const owner = new Holder(deployment);
  await resume(owner, deployment);
  await expectAll(owner, ALLOWED, 'the owner');
}

beforeAll(async () => {
  deployment = await deploy(opened);
});
afterAll(() => opened.disposeAsync());

it.each(ROWS)('$name: the runbook locks out the thief, and the owner works again', async (row) => {
  const thief = new Holder(deployment);
  const reserve = new Holder(deployment);
  await row.steal(thief, reserve, deployment);
  await expectAll(thief, ALLOWED, 'the thief before the freeze');
  await row.contain(
    new Runbook(deployment.run, () => expectAll(thief, REFUSED, 'the thief during the freeze')),
  );
  stolen.set(row.name, [thief, reserve]);
  await expectContained(row);
});

describe('after a restart of both brokers', () => {
  beforeAll(() => deployment.restart());

  it.each(ROWS)('$name: the thief stays locked out, and the owner works', expectContained);

  it.each([`workload ${spiffeId('operator')}`, 'trust-domain prod.example'])(
    'the administrator lifts a freeze of their own %s, but not with the frozen key',
    async (subject) => {
      const { run } = deployment;
      await run(`freeze ${subject} --reason INC-13`);
      const unfreeze = `unfreeze ${subject} --reason INC-13`;
      await expect(run(`${unfreeze} --certificate stolen.pem --private-key stolen.key`)).rejects.toThrow(
        'CREDENTIAL_FROZEN',
      );
      expect(await run(unfreeze)).toContain('no longer frozen');
    },
  );
});

describe('when the responder reaches only one broker, because the database is down', () => {
  const [EXPORT, LOGIN] = [spiffeId('export'), spiffeId('login/u1')];
  const IMPACT = `audit impact --workload ${EXPORT}`;
  const REPORT = 'incident report INC-14';
  const json = async (line: string, code = 0) => JSON.parse(await deployment.run(`${line} --json`, code));
  const lacking = (...kinds: string[]) => kinds.map((kind) => ({ member: ORIGINS[1], kind }));
  let thief: Holder;

  async function verdictOfCopies() {
    const { sites } = deployment;
    await Promise.all(sites.map((site) => site.stop()));
    const [first, second] = sites.map((site) =>
      resolve(site.path('.lastmile'), parse(site.read('.lastmile/lastmile.yaml').toString()).audit.directory),
    );
    return await json(`${IMPACT} --directory ${first} --also ${second}`);
  }

  it('no report says "contained" while the other broker serves the thief', async () => {
    const { run, home, postgres } = deployment;
    const profile = JSON.parse(home.read('.lastmile/client/operator.json').toString());
    home.write('.lastmile/client/operator.json', JSON.stringify({ ...profile, controls: [profile.control] }));
    thief = new Holder(deployment);
    thief.signs('the certificate', thief.copy('export'));
    await expectAll(thief, ALLOWED, 'the thief before the freeze');
    const since = new Date().toISOString();
    await logIn(thief, deployment);
    await run(`freeze workload ${spiffeId('exprot')} --reason INC-14`, 5);
    await run(`unfreeze workload ${spiffeId('exprot')} --reason INC-14`);
    const ofLogin = `audit impact --workload ${LOGIN} --since ${since}`;
    const [{ serial }] = (await json(ofLogin)).logins;

    await postgres.primary.stop();
    const atFirst = `--control ${profile.control} --reason INC-14`;
    await run(`freeze workload ${EXPORT} ${atFirst}`, 5);
    await run(`keys compromise ${KEY}@1 ${atFirst}`, 5);
    await run(`certificates revoke --serial ${serial} --yes ${atFirst}`, 1);
    expect(await thief.outcomes()).toContainEqual([expect.stringContaining('broker 2'), 'allowed']);

    const { verdict, containment, unenforced } = await json(IMPACT);
    expect(verdict).toBe('not-contained');
    expect(unenforced).toMatchObject(lacking('withdrawal', 'workload'));
    expect(await json(REPORT)).toMatchObject({ verdict, containment });
    expect((await json(ofLogin)).unenforced).toMatchObject(lacking('revocation'));
  });

  it('the verdict is unknown without the other broker, and from copies of both logs', async () => {
    await deployment.sites[1].stop();
    expect(await json(IMPACT, 5)).toMatchObject({ verdict: 'unknown' });
    expect(await verdictOfCopies()).toMatchObject({
      verdict: 'unknown',
      containment: expect.stringMatching(/2 may not have received the withdrawal .* and the freeze/),
    });
  });

  it('the incident is contained once the restrictions have replicated, despite a mistyped freeze', async () => {
    const { sites, postgres } = deployment;
    await postgres.primary.start();
    await Promise.all(sites.map((site) => site.start()));
    await eventually(async () => expect(await json(IMPACT)).toMatchObject({ verdict: 'contained' }));
    await expectAll(thief, REFUSED, 'the thief after the outage');
    expect(await eventually(() => json(REPORT))).toMatchObject({ verdict: 'contained' });
    // No entry records the late replication of a key's withdrawal.
    expect((await verdictOfCopies()).containmentUnknown).toEqual([
      expect.stringContaining(`received the withdrawal of ${KEY}@1, so`),
    ]);
  });
});
