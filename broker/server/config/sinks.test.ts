import { expect, it } from 'vitest';
import { parse } from 'yaml';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from './config.ts';

function read(...sinks: readonly string[]) {
  const document = parse(
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]`,
  );
  document.audit.sinks = sinks.map((sink) => parse(`{ name: s, ${sink} }`));
  return parseConfig(Buffer.from(JSON.stringify(document)), { file: '/etc/lm/lastmile.yaml' }).audit.sinks;
}

it('an audit sink is not mandatory by default, and receives the log from its first entry', () => {
  expect(read('format: syslog, url: "tls://[2001:db8::1]:6514", ca: ca.pem, facility: audit')).toMatchObject([
    { isMandatory: false, firstLeaf: 0, caFile: '/etc/lm/ca.pem', facility: 13 },
  ]);
});

it.each([
  ['format: jsonl', 'exactly one of `url` and `file`'],
  ['format: syslog, url: "udp://127.0.0.1:514"', 'UDP silently drops'],
  ['format: syslog, url: "tcp://siem.example:514"', 'only for loopback'],
  ['format: otlp, url: "http://10.0.0.1:4318"', 'only for loopback'],
  ['format: syslog, url: "tls://siem.example"', 'HOST:PORT'],
  ['format: otlp, url: "https://me:secret@siem.example"', 'must not contain a user or password'],
  ['format: ocsf, url: "http://10.0.0.1:8080"', 'only for loopback'],
  ['format: otlp, file: a', 'only for the format `jsonl`'],
  ['format: jsonl, file: a, max_message: 2KiB', 'only for the format `syslog`'],
  ['format: syslog, url: "tcp://127.0.0.1:514", ca: a', 'only for https:// and tls://'],
  ['format: otlp, url: "https://siem.example", key: a', 'must be set together'],
  ['format: jsonl, file: a, max_lag: 1s', '4 times `interval`'],
])('rejects an audit sink configured with %s', (sink, why) => {
  expect(() => read(sink)).toThrow(why);
});

it('rejects two audit sinks with the same name', () => {
  expect(() => read('format: jsonl, file: a', 'format: jsonl, file: b')).toThrow('another sink has the name');
});
