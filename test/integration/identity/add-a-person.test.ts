/** Runs "Add a person" of docs/guides/add-people.md against a real broker. */

import { dirname } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { addAgentOperator } from '../../fakes/identity/agent-operator.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

let instance: RunningInstance;
let guide: Guide;

beforeAll(async () => {
  instance = await startInstance();
  guide = new Guide('docs/guides/add-people.md', {
    cwd: dirname(instance.directory),
    env: { LASTMILE_INSTANCE: instance.directory },
    fill: {
      '/etc/lastmile': instance.directory,
      'lastmile.example.org:7444': `127.0.0.1:${instance.controlPort}`,
    },
  });
});

afterAll(() => instance?.stop());

it('an auditor works from a copy of the listed files, and cannot administer', async () => {
  const files = /keeping their paths: (.*)/.exec(await guide.next('Add a person'))![1];
  await guide.run(
    `mkdir laptop; tar -C "$LASTMILE_INSTANCE" -c ${files} | tar -C laptop -x; mv erin_key.pem laptop/client`,
  );
  const asErin = (line: string) => guide.run(`lastmile ${line} --instance laptop --as erin`);
  expect(await asErin('whoami')).toMatchObject({
    code: 0,
    printed: expect.stringMatching(/^roles: +auditors?$/m),
  });
  expect(await asErin('audit query')).toMatchObject({ code: 0 });
  expect((await asErin('policy reload')).printed).toContain('POLICY_DENIED');
});

it('a new administrator works without a restart', async () => {
  expect(await guide.next('Add an administrator')).toContain('administrators: [');
  expect((await guide.run('lastmile client add frank --role administrators')).printed).toContain('keep in');
});

it('an operator who uses a SPIFFE agent gives the new profile its trust bundle with --trust-bundle', async () => {
  await addAgentOperator(instance.directory, 'spire');
  const add = `lastmile client add hana --role auditors --target 127.0.0.1:${instance.controlPort} --as spire`;
  expect((await guide.run(add)).printed).toContain('give it with --trust-bundle');

  const { code, printed } = await guide.run(`${add} --trust-bundle "$LASTMILE_INSTANCE/pki/ca.crt"`);
  expect(code, printed).toBe(0);
  expect((await guide.run('lastmile whoami --as hana')).printed).toContain('spiffe://example.org/human/hana');
});

it('a frozen key gets no certificate under another name', async () => {
  await guide.run('lastmile freeze credential laptop/client/erin.pem --reason stolen');
  expect((await guide.run('lastmile client add gina --role auditors --csr erin.csr')).printed).toContain(
    'is frozen',
  );
});
