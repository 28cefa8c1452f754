import { writeFileSync } from 'node:fs';
import { afterAll, expect, it } from 'vitest';
import { ExportingLog } from '../../../../test/fakes/audit/exporting-log.ts';
import { sshVoter } from '../../../../test/fakes/bundle-voters.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

const shell = await CommandLine.start();
afterAll(() => shell.stop());

it('audit show reports a wrong --policy as a usage error, not a forged entry', async () => {
  await using fixture = await ExportingLog.open();
  await fixture.approvedUse([sshVoter()]);
  const { reader, size } = fixture.log;
  shell.broker.answers.set('GetEntry', async ({ leafIndex }) => ({
    entry: { leafIndex, entry: await reader.getEntry(Number(leafIndex)) },
    receipt: await reader.getReceipt(Number(leafIndex)),
  }));
  const show = (content) => {
    writeFileSync(shell.path('policy.yaml'), content);
    const key = fixture.signer.verifierKey;
    return shell.run(['audit', 'show', `${size - 1}`, '--verifier-key', key, '--policy', 'policy.yaml']);
  };
  const [[hash, policy]] = fixture.kept;
  expect(await show(policy)).toMatchObject({ code: 0, out: expect.stringContaining('approved by') });
  for (const wrong of ['version: 1\nrules: []\n', `\ufeff${policy}`])
    expect(await show(wrong)).toMatchObject({
      code: 2,
      out: '',
      err: expect.stringContaining(`policy show --hash ${hash}`),
    });
});
