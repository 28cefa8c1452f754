/** The ordinary troubles: how each is caused and repaired, and which cause a person must learn of. */

import { expect } from 'vitest';
import { ALWAYS, type FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { eventually, spiffeId } from '../harness/site.ts';
import { DAY } from '../years/host-clock.ts';
import type { Member } from '../years/member.ts';
import { CALLERS_TROUBLES } from './callers-troubles.ts';
import {
  CONFIG,
  configOf,
  DATABASE_PASSWORD,
  type Deployment,
  inDays,
  inInstance,
  POLICY,
} from './deployment.ts';
import { signReceipt } from './load.ts';
import type { Receiver } from './receivers.ts';
import { type Repair, replace, type Trouble, together } from './trouble.ts';

const HOUR_MS = 3_600_000;

function refuseSigning(module: FaultyCryptoki): void {
  module.fail('C_Sign', 'CKR_GENERAL_ERROR', ALWAYS);
}

function inModules(inject: (deployment: Deployment) => unknown): Trouble['cause'] {
  return async (deployment) => {
    await inject(deployment);
    return () => deployment.healModules();
  };
}

function receiverDown(name: Receiver) {
  return ({ receivers }: Deployment): Repair => {
    receivers.down.add(name);
    return () => receivers.down.delete(name);
  };
}

function stopServers(select: (deployment: Deployment) => Deployment['postgres']['servers']) {
  return async (deployment: Deployment): Promise<Repair> => {
    const servers = select(deployment);
    await Promise.all(servers.map((server) => server.stop()));
    return () => Promise.all(servers.map((server) => server.start()));
  };
}

async function rotate(east: Member, key: string): Promise<Repair> {
  await east.run(`keys rotate ${key} --overlap 2s --reason yearly`);
  return () => east.run(`keys rotation roll-back ${key} --reason stuck`);
}

/** Each call stays below the limit for a slow token, but both together serve only about 13 requests a second. */
function crowdedHsms(callsAtOnce: number): Trouble {
  return {
    pages: ['workloads-refused'],
    // The shortened rule waits no longer than the broker does.
    forewarning: 'LastmileOverloaded',
    async cause(deployment) {
      const { west } = deployment;
      const client = await deployment.connect(west, 'orders');
      // The light load waits for each answer, so it would only slow down. These requests do not wait.
      const sending = setInterval(() => void signReceipt(client).catch(() => undefined), 25);
      for (const token of ['a', 'b'] as const) {
        const module = deployment.module(west, token);
        module.capacity = callsAtOnce;
        module.delay('C_Sign', 150 * callsAtOnce);
      }
      return async () => {
        clearInterval(sending);
        deployment.healModules();
        await client[Symbol.asyncDispose]();
      };
    },
  };
}

const DATABASE_DOWN: Trouble = {
  pages: ['cluster-database-unreachable'],
  cause: stopServers(({ postgres }) => [postgres.primary]),
};

const HSM_ERROR: Trouble = {
  pages: ['token-marked'],
  cause: inModules((deployment) => refuseSigning(deployment.module(deployment.west, 'b'))),
};

const HSM_HANGS: Trouble = {
  pages: ['token-down'],
  cause: inModules((deployment) => {
    const module = deployment.module(deployment.west, 'b');
    for (const call of ['C_Initialize', 'C_Sign', 'C_GenerateRandom'] as const) module.delay(call, HOUR_MS);
  }),
};

const MEMBER_KILLED: Trouble = {
  pages: ['LastmileDown'],
  status: /^cluster-member-silent$/,
  seenAt: 'east',
  async cause({ west }) {
    await west.site.stop('SIGKILL');
    return () => west.site.start();
  },
};

const WITNESS_DOWN: Trouble = {
  pages: ['witness-failing'],
  cause({ receivers: { witness } }) {
    witness.isDown = true;
    return () => {
      witness.isDown = false;
    };
  },
};

/** Token `a` holds the only copy of the log key. */
export const TROUBLES: Readonly<Record<string, Trouble>> = {
  'HSM vanishes': {
    pages: ['token-down'],
    cause: inModules((deployment) =>
      deployment.atEach((member) => deployment.module(member, 'a').unplug('CKR_DEVICE_REMOVED')),
    ),
  },
  'Generic HSM error, one member': HSM_ERROR,
  'HSM hangs': HSM_HANGS,
  'Both HSMs refuse signing, one member': {
    pages: ['token-marked'],
    cause: inModules((deployment) => {
      for (const token of ['a', 'b'] as const) refuseSigning(deployment.module(deployment.west, token));
    }),
  },
  'All HSMs crowded, one call at a time': crowdedHsms(1),
  'All HSMs crowded, two calls at a time': crowdedHsms(2),
  'One algorithm refused': {
    pages: ['token-marked'],
    cause: inModules((deployment) => {
      for (const token of ['a', 'b'] as const) {
        const module = deployment.module(deployment.west, token);
        module.limitToMechanism('C_SignInit', 'CKM_SHA256_HMAC');
        module.fail('C_SignInit', 'CKR_MECHANISM_INVALID', ALWAYS);
      }
    }),
  },
  'Wrong PIN file': {
    pages: ['token-login-blocked'],
    cause(deployment) {
      const { west } = deployment;
      const restore = replace(west, 'b.pin', '654321');
      // The next worker reads the file.
      deployment.module(west, 'b').crash('C_Sign');
      return async () => {
        restore();
        await west.run('tokens unblock b --reason corrected');
      };
    },
  },
  'Disk fills': {
    pages: ['disk-almost-full'],
    async cause({ west: { site } }) {
      // The member's /var/lib is a tmpfs in its own namespace.
      await site.run('mount -o remount,size=$(df -B1 --output=used /var/lib | tail -1 | tr -d " ") /var/lib');
      return () => site.run('mount -o remount,size=50% /var/lib');
    },
  },
  'Inodes run out': {
    pages: ['disk-almost-full'],
    async cause({ west: { site } }) {
      await site.run(
        'mount -o remount,nr_inodes=$(df --output=iused /var/lib | tail -1 | tr -d " ") /var/lib',
      );
      return () => site.run('mount -o remount,nr_inodes=1m /var/lib');
    },
  },
  'Audit disk slow': {
    pages: ['log-unwritable'],
    cause({ disk }) {
      // Just below the time after which a write counts as failed.
      disk.delayWrites(4500);
      return () => disk.delayWrites(0);
    },
  },
  'One of two standbys lost': { pages: [], cause: stopServers(({ postgres }) => [postgres.standby]) },
  'Both standbys lost': {
    pages: ['cluster-standby-away'],
    cause: stopServers(({ postgres }) => postgres.standbys),
  },
  'Database down': DATABASE_DOWN,
  'Database slow': {
    ...DATABASE_DOWN,
    cause({ toPrimary }) {
      toPrimary.delayMs = 600;
      return () => {
        toPrimary.delayMs = 0;
      };
    },
  },
  'Database read-only': {
    ...DATABASE_DOWN,
    async cause({ postgres: { primary } }) {
      await primary.set('default_transaction_read_only', 'on');
      return () => primary.set('default_transaction_read_only', 'off');
    },
  },
  'Restart while the database is down': {
    ...DATABASE_DOWN,
    async cause(deployment, pager) {
      const repair = await DATABASE_DOWN.cause(deployment, pager);
      await pager.overlook(() => deployment.west.site.restart());
      return repair;
    },
  },
  'Wrong database password': {
    ...DATABASE_DOWN,
    async cause({ west, postgres }) {
      const repair = replace(west, DATABASE_PASSWORD, 'of another database');
      await postgres.endConnections();
      return repair;
    },
  },
  'Member killed': MEMBER_KILLED,
  'Unparsable policy': {
    pages: ['policy-file-invalid'],
    cause: ({ west }) => replace(west, POLICY, 'rules: [\n'),
  },
  'Policy file edited': {
    pages: ['policy-file-differs-from-cluster'],
    cause: ({ west }) => replace(west, POLICY, editedPolicy(west)),
  },
  'Governed setting edited': {
    pages: ['configuration-rejected'],
    cause({ west }) {
      const config = configOf(west);
      config.administrators.push(spiffeId('newcomer'));
      return replace(west, CONFIG, JSON.stringify(config));
    },
  },
  'Broker certificate expires': {
    pages: ['tls-certificate-expired'],
    // `status` cannot connect.
    status: /certificate.*expired/s,
    async cause(deployment) {
      const { west } = deployment;
      const { broker } = configOf(west);
      const expiring = await deployment.issue(
        spiffeId('lastmile/broker'),
        inDays(-90),
        new Date(Date.now() + 3000),
      );
      const repairs = [
        replace(west, inInstance(broker.key), expiring.keyPem),
        replace(west, inInstance(broker.certificate), expiring.certificatePem),
      ];
      await west.attempt('config reload');
      return () => repairs.map((repair) => repair());
    },
  },
  'Client certificate due': {
    pages: ['client-certificate-expiring'],
    async cause(deployment) {
      const signWith = async (age: { from: number; to: number }): Promise<void> => {
        await using client = await deployment.connect(deployment.west, 'reports', age);
        await client.sign({ key: 'orders/receipts', algorithm: 'ES256', message: 'a report' });
      };
      await signWith({ from: -80, to: 10 });
      return async () => {
        await signWith({ from: -1, to: 90 });
        // The new certificate has another key, so the broker cannot tell that the old one is out of use.
        await deployment.west.attempt(`ca dismiss ${spiffeId('reports')} --reason replaced`);
      };
    },
  },
  'Witness down': WITNESS_DOWN,
  'Sink down': { pages: ['sink-behind'], cause: receiverDown('siem') },
  'Mandatory sink down': { pages: ['sink-stops-key-use'], cause: receiverDown('archive') },
  'Webhook down': {
    pages: ['notifications-failing'],
    async cause(deployment) {
      const { west } = deployment;
      const repair = receiverDown('webhook')(deployment);
      west.site.write('next.yaml', editedPolicy(west));
      const approval = /^approval: +(\S+)/m.exec(
        await west.run('policy propose next.yaml --reason CHG-7'),
      )?.[1];
      return async () => {
        repair();
        await west.run(`approvals withdraw ${approval}`);
      };
    },
  },
  'Rotation stuck: token frozen': {
    pages: ['key-change-frozen'],
    seenAt: 'east',
    async cause({ east }) {
      await east.run('freeze token b --reason INC-1');
      await rotate(east, 'orders/frozen');
      return () => east.run('unfreeze token b --reason INC-1');
    },
  },
  'Rotation stuck: not distributed': {
    pages: ['rotation-needs-confirmation'],
    seenAt: 'east',
    cause: ({ east }) => rotate(east, 'orders/distributed'),
  },
  'Rotation stuck: a client stays behind': {
    pages: ['rotation-stopped'],
    seenAt: 'east',
    async cause(deployment) {
      await using client = await deployment.connect(deployment.east, 'orders');
      await client.sign({ key: 'orders/fetched', version: 1, algorithm: 'ES256', message: 'pinned' });
      return await rotate(deployment.east, 'orders/fetched');
    },
  },
  ...CALLERS_TROUBLES,
  // The critical alarm of staging has the same ID as the warning of production.
  'Two deployments: HSM of staging vanishes, HSM hangs': {
    pages: ['token-down', 'token-down'],
    seenAt: 'west',
    async cause(deployment, pager) {
      deployment.module(deployment.staging, 'a').unplug('CKR_DEVICE_REMOVED');
      await eventually(() => expect(pager.notifications).toHaveLength(1));
      return await HSM_HANGS.cause(deployment, pager);
    },
  },
  "Another team's alerts": {
    pages: ['/docker/4f1c', '/docker/4f1c'],
    isHarmless: true,
    async cause(_, pager) {
      const container = { job: 'cadvisor', id: '/docker/4f1c' };
      await pager.post([
        { ...container, alertname: 'ContainerOutOfMemory', severity: 'critical' },
        { ...container, alertname: 'ContainerVolumeFilling', severity: 'warning' },
      ]);
      return () => undefined;
    },
  },
  'Two at once: database down, HSM error': together(DATABASE_DOWN, HSM_ERROR),
  'Two at once: member killed, witness down': {
    ...together(MEMBER_KILLED, WITNESS_DOWN),
    status: /^(cluster-member-silent|witness-failing)$/,
    seenAt: 'east',
  },
  // This one is last, because it leaves the members' clocks ahead.
  'No backup': {
    pages: ['backup-old'],
    async cause(deployment) {
      // Their JWTs and self-signed certificates are dated by the machine's clock.
      deployment.provider.hasJobs = false;
      await deployment.atEach(({ clock }) => clock.pass(2.1 * DAY));
      await deployment.atEach((member) =>
        eventually(async () => expect(await member.probe('/readyz')).toEqual([200, expect.any(String)])),
      );
      return () => deployment.atEach((member) => member.run('backup create backup'));
    },
  },
};

function editedPolicy({ site }: Member): string {
  return site.read(POLICY).toString().replace('max: 6000', 'max: 7000');
}
