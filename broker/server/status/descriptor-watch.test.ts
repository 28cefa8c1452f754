import { expect, it } from 'vitest';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { alarm } from '../../common/alarms/alarm.ts';
import { withCauses } from '../../common/alarms/causes.ts';
import { fullGatewayAlarms, ownDescriptorAlarms } from './capacity-alarms.ts';
import { DescriptorWatch } from './descriptor-watch.ts';

const plenty = () => ({ limit: 65_536, free: 60_000 });
const none = () => ({ limit: 100, free: 0 });
const failing = (code: string) => () => {
  throw Object.assign(new Error(code), { code });
};

function watch(sources) {
  const lines: string[] = [];
  const log = (_level, line) => void lines.push(line);
  const watching = new DescriptorWatch({
    log,
    workers: () => [],
    useOf: plenty,
    useOfHost: plenty,
    ...sources,
  });
  for (let i = 0; i < 10; i++) watching.sample();
  return { lines, alarms: ownDescriptorAlarms(watching.shortage) };
}

it.each([
  ['the broker process', { useOf: none }],
  ['the broker process', { useOf: failing('EMFILE') }],
  ['the host', { useOfHost: none }],
  ['the host', { useOf: failing('ENFILE') }],
])('reports that %s has no descriptors, and logs it once', async (who, sources) => {
  const { lines, alarms } = watch(sources);
  const text = expect.stringContaining(`${who} has run out of file descriptors`);
  expect(await expectAlarm('gateways-down', alarms)).toMatchObject({ severity: 'critical', summary: text });
  expect(lines).toEqual([text]);
});

it('says nothing with room, or without /proc', () => {
  expect(watch({})).toEqual({ lines: [], alarms: [] });
  expect(watch({ useOf: failing('ENOENT') })).toEqual({ lines: [], alarms: [] });
});

it('only logs a token worker without descriptors', () => {
  const workers = () => [{ name: 'token worker a', pid: -1 }];
  expect(watch({ workers, useOf: (pid) => (pid === -1 ? none() : plenty()) })).toEqual({
    lines: ['token worker a has run out of file descriptors (its limit is 100 open files)'],
    alarms: [],
  });
});

it("explains an unwritable log by the broker's descriptors, but not by a gateway's", () => {
  const unwritable = alarm('log-unwritable', { summary: '', remedy: [{ untilMs: 1 }] });
  const causeWith = (alarms) => withCauses([unwritable, ...alarms])[0]?.cause?.id;
  expect(causeWith(watch({ useOf: none }).alarms)).toBe('gateways-down');
  const gateway = { name: 'gateway-1', pid: 1, shortage: { of: 'descriptors', limit: 9 } } as const;
  expect(causeWith(fullGatewayAlarms([gateway]))).toBeUndefined();
});
