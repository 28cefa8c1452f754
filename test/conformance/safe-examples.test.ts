/** Keeps options that choose safety out of the first examples that users copy: the shortest call must be the safe one. */

import { globSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

const PAGES = globSync([
  'README.md',
  'broker/client/README.md',
  'deploy/clients/*/README.md',
  'docs/tutorials/*.md',
]);

/** `strict`, and the options about envelope versions, in the spelling of each language and of the CLI. */
const SAFETY_OPTION = /\bstrict *[:=(]|(refuse|allow)[-_]?aes[-_]?envelope|envelope[-_]?version/i;

test.each([
  'strict: true',
  'refuseAesEnvelopeV3: true',
  'lastmile.AllowAESEnvelopeV3()',
  'refuse_aes_envelope_v3=True',
  '--allow-aes-envelope-v3',
  'envelopeVersion: 4',
])('recognises `%s`', (text) => {
  expect(text).toMatch(SAFETY_OPTION);
});

test('no README or tutorial sets a safety option', () => {
  expect(PAGES).toContain('docs/tutorials/client-sdk.md');
  const lines = PAGES.flatMap((page) =>
    readFileSync(page, 'utf8')
      .split('\n')
      .map((line) => `${page}: ${line}`),
  );
  expect(lines.filter((line) => SAFETY_OPTION.test(line))).toEqual([]);
});
