/** Follows the steps of docs/integrations/spire.md that do not need SPIRE. */

import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'vitest';
import { parse, stringify } from 'yaml';
import { pathWithAgent } from '../fakes/agent/agent.ts';
import { Guide } from '../fakes/commands/guide.ts';
import type { RunningInstance } from '../fakes/instance/instance.ts';
import { VAULT_OFFLINE } from './vault.ts';

export async function createSpireRoot(instance: RunningInstance, bin: string) {
  const cwd = dirname(instance.directory);
  const env = {
    ...VAULT_OFFLINE,
    PATH: pathWithAgent(bin),
    HOME: cwd,
    LASTMILE_INSTANCE: instance.directory,
  };
  const guide = new Guide('docs/integrations/spire.md', { cwd, env });
  const read = (name: string) => readFileSync(join(cwd, name), 'utf8');
  const sh = async (command: string) => {
    const { code, printed } = await guide.run(command);
    expect(code, `${command}\n${printed}`).toBe(0);
    return printed;
  };
  await sh('lastmile policy show --out next.yaml');
  const file = join(cwd, 'next.yaml');
  const policy = parse(readFileSync(file, 'utf8'));
  for (const step of ['1.', '2.']) {
    const {
      certificateProfiles: [profile],
      rules,
    } = parse(guide.take(step));
    if (profile.issuer !== 'self') profile.issuer = read('certs/root-1.pem');
    policy.certificateProfiles.push(profile);
    policy.rules.push(...rules);
    writeFileSync(file, stringify(policy));
    await guide.next(step);
  }
  const addIssuer = async (name: string) => {
    policy.certificateProfiles.at(-1).issuer += read(name);
    writeFileSync(file, stringify(policy));
    await sh('lastmile policy apply next.yaml --reason issuer');
  };
  return { guide, cwd, env, read, sh, addIssuer };
}
