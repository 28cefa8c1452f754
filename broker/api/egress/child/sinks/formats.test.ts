import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { joinParts, SOURCE, sentEntry, sinkOf } from '../../../../../test/fakes/audit/sinks.ts';
import { leafHash } from '../../../../audit/tlog/hash.ts';
import { jsonLine, otlpRequest, syslogFrames } from './formats.ts';

it('a JSON line is printable ASCII, and has the entry and its leaf hash', () => {
  const entry = sentEntry(7, { key: 'é\u009b\u2028\u202e\n😀\x7f' });
  const line = jsonLine(entry, SOURCE);
  expect(line).toMatch(/^[ -~]+$/);
  expect(JSON.parse(line)).toEqual({
    origin: SOURCE.origin,
    leafHash: Buffer.from(leafHash(Buffer.from(entry.text))).toString('base64url'),
    entry: JSON.parse(entry.text),
  });
});

it('splits an entry into syslog messages within the size limit, without loss', async () => {
  const text = fc.string({
    unit: fc.constantFrom('a', '"', '\\', '\n', '😀'),
    maxLength: 3_000,
    size: 'max',
  });
  const source = { ...SOURCE, hostname: 'a host '.repeat(50) };
  const sink = sinkOf();
  await fc.assert(
    fc.property(text, fc.integer({ min: 1024, max: 8000 }), (key, maxMessageBytes) => {
      const entry = sentEntry(Number.MAX_SAFE_INTEGER, { key });
      const messages: string[] = [];
      for (
        let rest = Buffer.from(syslogFrames(entry, source, { ...sink, maxMessageBytes }));
        rest.length > 0;
      ) {
        const start = rest.indexOf(' ') + 1;
        const length = Number(rest.toString('utf8', 0, start));
        expect(length).toBeLessThanOrEqual(maxMessageBytes);
        messages.push(rest.toString('utf8', start, start + length).replace(/^<134>1 (\S{1,255} ){6}/, ''));
        rest = rest.subarray(start + length);
      }
      expect(joinParts(messages)).toEqual([jsonLine(entry, source)]);
    }),
  );
});

it('an OTLP record carries the exact entry and omits an invalid trace ID', () => {
  const entries = ['ab'.repeat(16), 'not hex', '0'.repeat(32)].map((traceId, i) =>
    sentEntry(i, { traceId, decision: 'deny' }),
  );
  const records = JSON.parse(otlpRequest(entries, SOURCE, 5)).resourceLogs[0].scopeLogs[0].logRecords;
  expect(records.map(({ traceId }: { traceId?: string }) => traceId)).toEqual([
    'ab'.repeat(16),
    undefined,
    undefined,
  ]);
  expect(records[1]).toMatchObject({
    timeUnixNano: '1772366400123000000',
    severityNumber: 13,
    body: { stringValue: entries[1]!.text },
    attributes: expect.arrayContaining([{ key: 'lastmile.leaf', value: { intValue: '1' } }]),
  });
});
