import { hostname } from 'node:os';
import { expect, it } from 'vitest';
import type { Peer } from '../../state/cluster/cluster.ts';
import { announceControlAddress, peerAddresses } from './control-addresses.ts';

const heard = (reports: Peer['reports']) =>
  peerAddresses({ peers: () => [{ origin: 'b', reports } as Peer] });

it.each([
  ['192.0.2.7', '192.0.2.7:7444'],
  ['2001:db8::7', '[2001:db8::7]:7444'],
  ['0.0.0.0', `${hostname()}:7444`],
  ['::', `${hostname()}:7444`],
])('announces a listener on %s to its peers', (host, address) => {
  const reports: Record<string, unknown> = {};
  const report = (name: string, value: () => unknown) => {
    reports[name] = value();
    return new DisposableStack();
  };
  announceControlAddress({ report }, { host, port: 7444 });
  expect(heard(reports)).toEqual([{ origin: 'b', address }]);
});

it.each([undefined, 7444, 'b', 'b:0', 'b:1,c:1', 'b\n:1'])('ignores the announcement %j', (control) => {
  expect(heard({ control })).toEqual([]);
});
