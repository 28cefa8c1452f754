import { expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { parseConfig } from './config.ts';

function read(telemetry: string) {
  const text = `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\ntelemetry: { ${telemetry} }`;
  return parseConfig(Buffer.from(text), { file: '/etc/lm/lastmile.yaml' }).telemetry.otlp;
}

it('exports metrics by default, and traces only if configured', () => {
  const otlp = 'otlp: { url: "https://otel.example:4318", ca: ca.pem }';
  expect(read(otlp)).toMatchObject({
    collector: { caFile: '/etc/lm/ca.pem' },
    sendsMetrics: true,
    traces: undefined,
  });
  expect(read(`${otlp}, traces: {}`)?.traces).toEqual({
    ratio: 0.01,
    followsCallers: true,
    perWorkload: 100,
  });
});

it.each([
  ['traces: {}', 'needs `telemetry.otlp`'],
  ['otlp: { url: "http://10.0.0.1:4318" }', 'only for loopback'],
  ['otlp: { url: "grpc://otel.example:4317" }', 'begins with https://'],
  ['otlp: { url: "https://me:secret@otel.example" }', 'must not contain a user or password'],
  ['otlp: { url: "https://otel.example", key: a }', 'must be set together'],
  ['otlp: { url: "http://127.0.0.1:4318", ca: a }', 'only for https://'],
  ['otlp: { url: "https://otel.example", metrics: false }', 'has nothing to export'],
  ['otlp: { url: "https://otel.example" }, traces: { ratio: 10 }', 'ratio'],
])('rejects the invalid telemetry settings %s', (telemetry, why) => {
  expect(() => read(telemetry)).toThrow(why);
});
