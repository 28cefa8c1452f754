/** Compares the Java library's constants with the closed list of reasons. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { CLIENT_REASONS } from '../../broker/client/transport/errors.ts';
import { REASONS } from '../../broker/proto/reasons.ts';

const SOURCE = new URL(
  '../../deploy/clients/java/src/main/java/lastmile/client/Reasons.java',
  import.meta.url,
);

test('Reasons.java has one constant for each reason', () => {
  const constants = readFileSync(SOURCE, 'utf8').matchAll(/String (\w+) =\s+"\1";/g);
  expect([...constants].map(([, name]) => name).sort()).toEqual([...REASONS, ...CLIENT_REASONS].sort());
});
