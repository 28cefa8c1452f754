/** Ends the alarms about keys and the policy on a real broker, by running the commands of their remedies. */

import { appendFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { commandsOf, expectRemedy } from '../../fakes/monitoring/alarms.ts';

const POLICY = `
  - { id: pool, workloads: ["${PAYMENTS}"], keys: ["dns/*"], operations: [claim-key, sign], limits: [{ max: 50, per: 1h, by: workload }] }
  - { id: data, workloads: ["${PAYMENTS}"], keys: [k/data], operations: [encrypt, decrypt] }
  - { id: few, workloads: ["${PAYMENTS}"], keys: [k/few], operations: [sign], limits: [{ max: 10, per: life, by: key }] }
keys:
  - { id: published, keys: [k/old], publish: { as: old } }
  - { id: ssh, keys: [k/ssh], rotation: { needs: distribution } }
`;

let instance: RunningInstance;
let file: string;

const attempt = (argv: string[]) =>
  typeIn(instance.directory, argv, 'hello', { LASTMILE_INSTANCE: instance.directory });
async function run(line: string | string[]): Promise<string> {
  const { code, out, err } = await attempt(typeof line === 'string' ? line.split(' ') : line);
  expect(code, `${line}\n${out}${err}`).toBe(0);
  return out;
}
const change = (line: string) => run(`${line} --reason test`);
const create = (key: string) => run(`keys create ${key} --purpose sign --algorithm ES256`);
const alarms = async () => JSON.parse((await attempt(['status', '--json'])).out).alarms;
const until = (id: string, isRaised = true) =>
  vi.waitFor(async () => expect((await alarms()).some((one) => one.id === id)).toBe(isRaised), {
    timeout: 30_000,
    interval: 200,
  });

/** Runs the commands that have no condition, or one of the `known` ones. */
const follow =
  (...known: string[]) =>
  async ({ id, remedy }) => {
    const steps = remedy.filter(({ when }) => !when || known.includes(when));
    for (const argv of commandsOf({ remedy: steps })) await run(argv);
    if (steps.some(({ untilMs }) => untilMs)) await until(id, false);
  };

beforeAll(async () => {
  instance = await startInstance({ prepare: (own) => endPolicyWith(own, POLICY) });
  file = `${instance.directory}/policy.yaml`;
});
afterAll(() => instance.stop());

it('creates the keys that rules name, and fills a low pool', async () => {
  await expectRemedy('rule-matches-no-key', alarms, async () => {
    await run('keys pool fill dns --algorithm ES256 --size 1');
    await run('keys create k/data --purpose encrypt --algorithm A256GCM');
    await create('k/few');
  });
  await expectRemedy('key-pool-low', alarms, follow());
});

it('raises a low budget', async () => {
  for (let i = 0; i < 8; i++) await run('sign k/few --algorithm ES256 --as payments');
  await expectRemedy('budget-low', alarms, async () => {
    writeFileSync(file, readFileSync(file, 'utf8').replace('max: 10, per: life', 'max: 90, per: life'));
    await run('policy reload');
  });
});

it('puts the active policy back into an invalid or missing file', async () => {
  appendFileSync(file, 'nonsense: [');
  await attempt(['policy', 'reload']);
  await expectRemedy('policy-file-invalid', alarms, follow('the active policy is the right one'));
  rmSync(file);
  await attempt(['policy', 'reload']);
  await expectRemedy('policy-file-invalid', alarms, follow('the active policy is the right one'));
  expect(readFileSync(file, 'utf8')).toContain('per: life');
});

it('deactivates and retires old versions', async () => {
  await create('k/old');
  for (const version of [2, 3, 4]) {
    await change('keys prepare k/old');
    await change(`keys activate k/old@${version}`);
  }
  await expectRemedy('key-versions-stay-active', alarms, follow('no workload pins that version'));
  await expectRemedy(
    'key-versions-stay-published',
    alarms,
    // The command skips versions that were deactivated less than a second ago.
    (alarm) =>
      vi.waitFor(
        async () => {
          await follow('nobody verifies the signatures of its deactivated versions')(alarm);
          expect((await alarms()).map(({ id }) => id)).not.toContain(alarm.id);
        },
        { timeout: 20_000, interval: 300 },
      ),
  );
});

it('confirms a distributed version', async () => {
  await create('k/ssh');
  await change('keys rotate k/ssh');
  await expectRemedy('rotation-needs-confirmation', alarms, follow('every verifier has the public key'));
});

it('removes the obstacles of a plan one after another', async () => {
  for (const key of ['plan/a', 'plan/b']) await create(key);
  await change('freeze token a');
  const { plan } = JSON.parse(await change('rotate start plan/* --json'));
  await change('keys suspend plan/b@1');
  await until('rotation-key-out-of-use');
  await expectRemedy('rotation-key-out-of-use', alarms, follow());

  await change('keys rotation pause plan/a');
  await change(`rotate pause ${plan}`);
  await expectRemedy('rotation-paused', alarms, follow('the reason for the pause has ended'));

  await change('tokens drain a');
  await until('key-change-token-draining');
  await expectRemedy(
    'key-change-token-draining',
    alarms,
    follow('the maintenance is finished', 'the cause has ended'),
  );
  await until('key-change-frozen');
  await expectRemedy(
    'key-change-frozen',
    alarms,
    follow('the reason for the freeze has ended', 'the cause has ended'),
  );
}, 60_000);

it('destroys a version that is still read again, with the loss that was already accepted', async () => {
  await run('encrypt k/data --out secret --as payments');
  await change('keys deactivate k/data@1');
  await change('keys destroy k/data@1 --abandon 1');
  await attempt('decrypt k/data secret --as payments'.split(' '));
  await until('destruction-still-read');
  await expectRemedy(
    'destruction-still-read',
    alarms,
    follow('you have cancelled it, and any data that still needs the version may be lost'),
  );
  expect(await run('keys show k/data')).toContain('destroy after');
});
