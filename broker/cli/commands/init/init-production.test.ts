import { afterAll, beforeAll, expect, test } from 'vitest';
import { CommandLine } from '../../../../test/fakes/commands/command-line.ts';

const INIT = 'init --production --administrator spiffe://example.org/human/alice --module /hsm.so --label a';
const KUBERNETES = '--for kubernetes --image hsm:1 --directory overlay';

let terminal: CommandLine;
beforeAll(async () => {
  terminal = await CommandLine.start();
});
afterAll(() => terminal.stop());

test.each([
  ['', undefined],
  ['--for systemd', { name: 'systemd', metricsPort: 9464 }],
  [
    '--for container --image localhost:5000/hsm:1 --metrics-port 9500',
    { name: 'container', image: 'localhost:5000/hsm:1', metricsPort: 9500 },
  ],
  [
    `${KUBERNETES} --hsm 192.0.2.1:1 --hsm 192.0.2.2:2`,
    { name: 'kubernetes', image: 'hsm:1', hsms: ['192.0.2.1:1', '192.0.2.2:2'] },
  ],
])(
  '`init --production %s` chooses the deployment platform that its options imply',
  async (options, platform) => {
    expect((await terminal.run(`${INIT} ${options}`.trim().split(' '))).code).toBe(0);
    expect(terminal.calls.splice(0)).toEqual([{ initProduction: expect.objectContaining({ platform }) }]);
  },
);

test.each([
  ['--for nomad', 'systemd, container, kubernetes'],
  ['--for container', 'needs --image'],
  ['--for container --image hsm;reboot', 'needs --image'],
  ['--for kubernetes --image hsm', 'needs --directory'],
  ['--for systemd --image hsm', '--image would have no effect'],
  ['--for systemd --hsm 192.0.2.1:1', '--hsm would have no effect'],
  ['--device /dev/../etc', '--device needs usb or a path below /dev'],
  ['--for container --image hsm --device usb', '--device would have no effect'],
  ['--listen 127.0.0.1:7443', '--listen needs an IP address'],
  ['--metrics-port 9500', '--metrics-port would have no effect'],
  [`${KUBERNETES} --certificate c --data data`, '--certificate, --data would have no effect'],
  ['--for systemd --replicas 3', '--replicas would have no effect'],
])('rejects the invalid options of `init --production %s` with a usage error', async (options, why) => {
  expect(await terminal.run(`${INIT} ${options}`.split(' '))).toMatchObject({
    code: 2,
    err: expect.stringContaining(why),
  });
  expect(terminal.calls).toEqual([]);
});
