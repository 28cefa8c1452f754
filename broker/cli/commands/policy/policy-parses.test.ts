// @module-tag isolated

/** Counts how often `policy check` parses YAML, which takes most of its time on a large policy. */

import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest';
import { parseYamlSource } from '../../../../policy/source/source.ts';
import { file } from '../../../../test/fakes/approvals/quorum-policy.ts';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';
import { profileOf, ruleOf, withTenants } from '../../../../test/fakes/policy/tenant-policy.ts';
import { analysePolicy } from '../../../server/policy/analyse-policy.ts';

vi.mock('../../../../policy/source/source.ts', { spy: true });

let shell: CommandLine;
beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());
beforeEach(() => void vi.mocked(parseYamlSource).mockClear());

const parsedFiles = () => vi.mocked(parseYamlSource).mock.calls.map(([, options]) => options.file);

describe.each([
  ['rules', file({ rules: [ruleOf('shop')] }), ['p.yaml']],
  ['a certificate profile', file({ certificateProfiles: [profileOf('root')] }), ['p.yaml']],
  [
    'tenants',
    withTenants({
      shop: { rules: [ruleOf('shop')] },
      bank: { certificateProfiles: [profileOf('bank.root')] },
    }),
    ['p.yaml', 'p.yaml#shop', 'p.yaml#bank'],
  ],
])('a policy with %s', (_, bytes, files) => {
  it('is parsed once by `policy check`', async () => {
    writeFileSync(shell.path('p.yaml'), bytes);
    expect(await shell.run(['policy', 'check', 'p.yaml'])).toMatchObject({ code: 0 });
    expect(parsedFiles()).toEqual(files);
  });

  it('is parsed once with --online, by the broker', async () => {
    shell.broker.answers.set('CheckPolicy', async ({ content, file }) => {
      const { loaded } = await analysePolicy({ bytes: content, options: { file }, before: undefined });
      return { issues: loaded.issues };
    });
    writeFileSync(shell.path('p.yaml'), bytes);
    expect(await shell.run(['policy', 'check', '--online', 'p.yaml'])).toMatchObject({ code: 0 });
    expect(parsedFiles()).toEqual(files);
  });
});

it('`policy check` still rejects a certificate profile that cannot issue', async () => {
  const issuer = '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n';
  writeFileSync(shell.path('p.yaml'), file({ certificateProfiles: [profileOf('root', { issuer })] }));
  expect(await shell.run(['policy', 'check', 'p.yaml'])).toMatchObject({
    code: 1,
    err: expect.stringMatching(/^p\.yaml:\d+:\d+: .*issuer/),
  });
  expect(parsedFiles()).toEqual(['p.yaml']);
});
