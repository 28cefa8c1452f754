/** Reviews a person's powers on a real broker, before and after they leave. The tests run in order. */

import { setTimeout as delay } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const SAM = 'spiffe://example.org/human/sam';
let instance: RunningInstance;

async function prepare(directory: string) {
  let approvers = '';
  for (const name of ['sam', 'eve']) approvers += (await makePerson(directory, name)).block;
  await endPolicyWith(
    directory,
    `  - id: release
    workloads: ["${PAYMENTS}"]
    keys: [release/*]
    operations: [sign]
    quorum: { approvals: 1, of: security, within: 4h }
  - { id: debugging, workloads: [${SAM}], keys: [payments/data], operations: [decrypt] }
groups: { security: [sam, eve] }
approvers:
${approvers}`,
  );
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
});
afterAll(() => instance?.stop());

const run = (line: string) =>
  typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);

async function review(name: string): Promise<string> {
  const { code, out, err } = await run(`audit access-review --person ${name} --as auditor`);
  expect(code, err).toBe(0);
  return out.replace(/\s+/g, ' ');
}

it('shows an auditor the votes and the rules of a person in one answer', async () => {
  expect(await review(SAM)).toMatch(
    /^Conclusion: sam can approve with a single vote: .*Can use payments\/data under the rule debugging/,
  );
});

it('the review of a past time exits 5 only while a request may have been approved and unused', async () => {
  const sign = 'sign release/code --algorithm ES256 --as payments --json';
  async function reviewNow() {
    // An entry of the same millisecond would not count.
    await delay(2);
    const at = new Date().toISOString();
    const { code, out } = await run(`audit access-review --key release/code --at ${at} --json`);
    return { code, ...JSON.parse(out) };
  }
  await run('keys create release/code --purpose sign --algorithm ES256');
  const { approval } = JSON.parse((await run(sign)).err).error;
  expect(await reviewNow()).toMatchObject({ code: 0, approved: [], unknown: [] });
  await run(`approvals approve ${approval} --as eve --jws-key approvers/eve.pem --yes`);
  expect(await reviewNow()).toMatchObject({
    code: 5,
    approved: null,
    unknown: ['approvals'],
    gaps: [{ message: expect.stringContaining(approval) }],
  });
  expect(await run(sign)).toMatchObject({ code: 0 });
  expect(await reviewNow()).toMatchObject({ code: 0, approved: [], unknown: [] });
});

it('doubts the spelling of no ID that the audit log has', async () => {
  await run('client add erin --role auditors');
  await run('audit query --as erin');
  await run('client remove erin --reason left');
  expect(await review('spiffe://example.org/human/erin')).toMatch(/^Conclusion: \S+erin has no role/);
});

it('the reports of a compromise say which powers of the person they leave out', async () => {
  await run(`freeze workload ${SAM} --reason INC-7`);
  const leftOut = /Not included: the other powers of sam, .* votes under release/;
  for (const line of [`audit impact --workload ${SAM}`, 'incident report INC-7']) {
    const { out, err } = await run(`${line} --as auditor`);
    expect((out + err).replace(/\s+/g, ' '), line).toMatch(leftOut);
  }
  await run(`unfreeze workload ${SAM} --reason INC-7`);
});

it('finds a person who has left by any former name, with the rule that remains', async () => {
  const before = new Date().toISOString();
  const removed = await run('client remove sam --reason left');
  expect(removed.code, removed.err).toBe(0);
  for (const name of ['sam', SAM]) {
    expect(await review(name)).toMatch(
      /^Conclusion: sam has powers, but all are blocked: debugging\. Frozen: .*sam was an approver until/,
    );
  }
  expect(await review(`sam --at ${before}`)).toMatch(
    /Conclusion: sam can approve with a single vote(?!.*Frozen)/,
  );
  await run(`unfreeze workload ${SAM} --reason mistake`);
  expect(await review('sam')).toMatch(/^Conclusion: sam can use payments\/data/);
});
