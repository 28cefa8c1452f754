import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseConfig } from '../../broker/server/config/config.ts';
import { SMALLEST_CONFIG } from '../fakes/instance/smallest-config.ts';

const read = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

test('the example configuration in docs/concepts/identity.md is valid', () => {
  const rest = SMALLEST_CONFIG.replace(/^(trust_|broker).*\n/gm, '');
  const tokens = 'tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]';
  const text = rest + /```yaml\n([^`]+)/.exec(read('docs/concepts/identity.md'))?.[1] + tokens;
  expect(parseConfig(Buffer.from(text), { file: '/l.yaml' }).trustDomains).toHaveLength(5);
});
