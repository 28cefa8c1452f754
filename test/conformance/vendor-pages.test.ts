import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { parseConfig } from '../../broker/server/config/config.ts';
import { PROFILES } from '../../hsm-adapters/profiles/profiles.ts';
import { SMALLEST_CONFIG } from '../fakes/instance/smallest-config.ts';

const DIRECTORY = join(import.meta.dirname, '../../docs/hsm');
const read = (page: string): string => readFileSync(join(DIRECTORY, page), 'utf8');
const EXAMPLES = globSync('*.md', { cwd: DIRECTORY }).flatMap((page) =>
  [...read(page).matchAll(/^```yaml\n(tokens:.*?)^```/gms)].map((match) => [page, match[1]!] as const),
);

it.each(EXAMPLES)(
  'the configuration in %s is valid, and meets its profile’s host requirements',
  (page, yaml) => {
    parseConfig(Buffer.from(SMALLEST_CONFIG + yaml), { file: '/etc/lastmile/lastmile.yaml' });
    const [token] = (parse(yaml) as { tokens: [{ profile: string }] }).tokens;
    const { directories = [], ...settings } = PROFILES.get(token.profile)!.host ?? {};
    expect(token).toMatchObject(settings);
    for (const { path } of directories) expect(read(page)).toContain(path);
  },
);

it.each([...PROFILES.values()])(
  'the HSM support table lists the $name profile in the section that matches how it was tested',
  ({ name, tested }) => {
    const [, vendors, software] = read('README.md').split(/^## /m);
    expect(tested === 'untested on hardware' ? vendors : software).toContain(`| \`${name}\` |`);
  },
);
