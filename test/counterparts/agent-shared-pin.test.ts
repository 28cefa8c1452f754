/** Follows docs/guides/move-from-a-shared-pin.md with pkcs11-tool, from direct use of SoftHSM2 to the changed PIN. */

import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { expectRefusals } from '../fakes/commands/forgeries.ts';
import { Guide } from '../fakes/commands/guide.ts';
import { startInstance } from '../fakes/instance/instance.ts';
import { MODULE } from '../fakes/instance/instance-tokens.ts';

const PAGE = 'docs/guides/move-from-a-shared-pin.md';

it('the migration guide moves a signing job from direct HSM access to the agent, after which the shared PIN no longer works', {
  timeout: 300_000,
}, async () => {
  const instance = await startInstance();
  onTestFinished(async () => void (await instance.stop()));
  const cwd = dirname(instance.directory);
  const read = (file: string) => readFileSync(join(cwd, file), 'utf8');
  const write = (file: string, text: string) => writeFileSync(join(cwd, file), text);
  const objects = join(instance.directory, 'tokens/a/objects');
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  write('softhsm2.conf', `directories.tokendir = ${objects}\n`);
  write('app.tar', 'a release\n');
  const PIN = read('.lastmile/secrets/token-a.pin').trimEnd();
  const reader = {
    cwd,
    env: { PATH: pathWithAgent(), SOFTHSM2_CONF: join(cwd, 'softhsm2.conf'), PIN },
    fill: {
      '/opt/vendor/libpkcs11.so': MODULE,
      '2027-01-15T00:00:00Z': new Date(Date.now() + 86_400_000).toISOString(),
    },
  };
  const guide = new Guide(PAGE, reader);
  const direct = `pkcs11-tool --module ${MODULE} --token-label lastmile-a --login --pin env:PIN`;
  // The token's files must keep belonging to the worker's user.
  const restoreOwner = `chown -R --reference='${objects}' '${objects}'`;
  const prepared = await guide.run(`${direct} --keypairgen --key-type EC:prime256v1 --id c001 --label release
${direct} --read-object --type pubkey --id c001 -o release.der
openssl pkey -pubin -inform DER -in release.der -out release.pub`);
  expect(prepared.code, prepared.printed).toBe(0);

  await guide.next();
  await guide.run(`${restoreOwner}; rm app.sig`);
  await guide.follow('1.');
  const observing = guide.take('2.');
  const policy = read('.lastmile/policy.yaml').replace(/^rules:\n/m, `rules:\n${observing}\n`);
  write('next.yaml', `${policy}${guide.take('2.')}\n`);
  await guide.follow('2.');
  await guide.follow('3.');
  await expectRefusals(guide, '-verify release.pub', 'app.sig', ['rm app.sig']);
  await guide.follow('4.');
  write('next.yaml', read('.lastmile/policy.yaml').replace(observing, guide.take('5.')));
  await guide.follow('5.');
  await guide.follow('6.');
  const config = read('.lastmile/lastmile.yaml');
  write(
    '.lastmile/lastmile.yaml',
    config.replace(/^.*secrets\/token-a\.pin.*\n/m, `$&${guide.take('6.')}\n`),
  );
  await guide.follow('6.');
  expect(guide.left()).toEqual([]);

  await guide.run('rm app.sig');
  await new Guide(PAGE, reader).follow('3.');
  const log = await guide.run(
    'lastmile audit query --key legacy/release --operation sign --json --as auditor',
  );
  expect(log.printed).toContain('observe-release-job');
  expect(log.printed).toContain('payments-api-sign-release');
  expect((await guide.run(`${direct} --list-objects`)).printed).toContain('CKR_PIN_INCORRECT');
});
