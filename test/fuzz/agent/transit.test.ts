import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { Parameters, Refusal } from '../../../broker/client/agent/transit/parameters.ts';

const RUNS = { numRuns: 2000 };
const value = fc.oneof(
  fc.jsonValue(),
  fc.base64String(),
  fc.base64String().map((text) => `vault:v1:${text}`),
  fc.stringMatching(/^(vault:v\d{1,3}:)?[\w+/=-]{0,8}$/),
);
const body = fc.oneof(
  fc.uint8Array().map((bytes) => Buffer.from(bytes)),
  fc
    .record({ input: value, key_version: fc.oneof(fc.nat(), value) }, { requiredKeys: [] })
    .map((object) => Buffer.from(JSON.stringify(object))),
);

it('parses or cleanly rejects any request body, and accepts only canonical base64 input', async () => {
  let accepted = 0;
  await fc.assert(
    fc.property(body, fc.boolean(), (bytes, isVersioned) => {
      try {
        const parameters = new Parameters(bytes, ['input', 'key_version']);
        const read = isVersioned ? parameters.versioned('input').bytes : parameters.bytes('input');
        const given = JSON.parse(bytes.toString()).input;
        expect(read.toString('base64')).toBe(given.replace(/^vault:v\d+:|[\r\n]/g, ''));
        expect(parameters.version()).toBeLessThan(2 ** 32);
        accepted++;
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
      }
    }),
    RUNS,
  );
  expect(accepted).toBeGreaterThan(0);
});
