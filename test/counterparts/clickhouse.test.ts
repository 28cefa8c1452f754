import { hash } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { beforeAll, expect, test } from 'vitest';
import { startInstance } from '../fakes/instance/instance.ts';
import {
  operator,
  PAYMENTS,
  refusal,
  status,
  untilStatus,
  workload,
} from '../fakes/instance/instance-clients.ts';
import { lastmile } from '../fakes/instance/instance-people.ts';
import { editYaml } from '../fakes/instance-config.ts';
import { built, counterpart, HERE, must, PYTHON, ROOT } from './support.ts';

const REQUIREMENTS = join(HERE, 'clickhouse/requirements.txt');
const SCHEMA = readFileSync(join(ROOT, 'deploy/clickhouse/schema.sql'), 'utf8');
const GUIDE = readFileSync(join(ROOT, 'docs/guides/export-audit-log.md'), 'utf8');
const [USAGE, WHO_SIGNED, GAPS] = GUIDE.match(/^SELECT .*;$/gm) as [string, string, string];
const whoSigned = (digest: string) => WHO_SIGNED.replace(/'.*'/, `'${digest}'`);

counterpart(
  'storing and querying exported audit entries with the supplied ClickHouse schema',
  [PYTHON],
  () => {
    const lines: string[] = [];
    let python: string;
    let insert: string;
    let counts: Record<string, unknown>[];

    beforeAll(async () => {
      const place = await built('chdb', [REQUIREMENTS], async (directory) => {
        await must('python3', ['-m', 'venv', directory]);
        const pip = ['-m', 'pip', 'install', '--quiet', '--no-compile', '--only-binary=:all:'];
        await must(join(directory, 'bin/python'), [...pip, '-r', REQUIREMENTS]);
      });
      python = join(place, 'bin/python');

      await using opened = new AsyncDisposableStack();
      const receiver = createServer(async (request, response) => {
        insert = new URLSearchParams(request.url!.slice(1)).get('query')!;
        lines.push(...(await text(request).catch(() => '')).split('\n').filter(Boolean));
        response.end();
      });
      await once(opened.use(receiver).listen(0, '127.0.0.1'), 'listening');
      const { search } = new URL(/url: (https:..clickhouse\S+)/.exec(GUIDE)![1]!);
      const url = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/${search}`;
      const sinks = [{ name: 'clickhouse', format: 'jsonl', url, interval: '100ms' }];
      const instance = await startInstance({
        prepare: (directory) => editYaml({ directory }, (yaml) => yaml.setIn(['audit', 'sinks'], sinks)),
      });
      opened.defer(async () => void (await instance.stop()));
      const clients = [
        await operator(instance),
        await workload(instance, 'payments'),
        await workload(instance, 'billing'),
      ] as const;
      for (const client of clients) opened.defer(() => client.close());
      const [admin, payments, billing] = clients;
      const request = (n: number) =>
        ({ key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from(`release ${n}`) }) as const;
      for (let n = 0; n < 12; n++) await payments.sign(request(n));
      await refusal(billing.sign(request(12)));
      const query = 'audit query --kind key-use --count-by day,workload,key,operation --format jsonl';
      const { code, out, err } = await lastmile(instance, query.split(' '));
      expect(code, err).toBe(0);
      counts = out
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line));
      const { logSize } = await status(admin);
      await untilStatus(admin, ({ sinks }) => sinks[0]!.nextLeaf >= logSize);
    });

    /** Returns the result of each query. Merges are stopped, because they would hide a missing FINAL. */
    async function clickhouse(deliveries: string[][], ...queries: string[]) {
      const setup = [
        SCHEMA,
        SCHEMA,
        'SYSTEM STOP MERGES',
        ...deliveries.map((batch) => `${insert}\n${batch.join('\n')}\n`),
      ];
      const input = JSON.stringify([...setup, ...queries]);
      const results = JSON.parse(await must(python, [join(HERE, 'clickhouse/run.py')], { input }));
      expect(results.slice(0, setup.length).flat()).toEqual([]);
      return results.slice(setup.length);
    }

    test('the usage query matches the totals of `audit query`, even if entries are delivered twice or a line is truncated', async () => {
      const deliveries = [lines, [lines[3]!.slice(0, 200), ...lines.slice(3)], lines];
      const [usage, gaps] = await clickhouse(deliveries, USAGE, GAPS);
      const expected = counts.map(({ day, workload, key, operation, count, allowed, denied }) => {
        return { day, workload, key, operation, count, allowed, denied };
      });
      expect(expected).toContainEqual(expect.objectContaining({ denied: 1 }));
      expect(new Set(usage)).toEqual(new Set(expected));
      expect(gaps).toEqual([]);
    });

    test('the documented query finds the signing workload by the digest of a message or signature, and rejects a malformed digest', async () => {
      const { entry } = JSON.parse(
        lines.find((line) => line.includes(hash('sha256', 'release 7', 'base64url')))!,
      );
      const signature = Buffer.from(entry.output.sha256, 'base64url').toString('hex').toUpperCase();
      const digests = [hash('sha256', 'release 7'), signature, hash('sha256', 'unsigned'), 'abc'];
      const found = [
        { workload: PAYMENTS, key: 'payments/jwt', leaf: entry.leaf, credential: entry.credential },
      ];
      expect(await clickhouse([lines, lines], ...digests.map(whoSigned))).toMatchObject([
        found,
        found,
        [],
        expect.stringContaining('sha256 must be 64 hex digits'),
      ]);
    });

    test("a ClickHouse query over exported audit entries lists the missing and conflicting entries of each broker's log", async () => {
      const logOf = (origin: string, missing: number[]) =>
        lines
          .map((line) => ({ ...JSON.parse(line), origin }))
          .filter(({ entry }) => !missing.includes(entry.leaf));
      const [a, b] = [logOf('a', [4, 5, 6]), logOf('b', [0])];
      const delivered = [...a, ...b, { ...a[2], leafHash: 'another' }].map((line) => JSON.stringify(line));
      expect((await clickhouse([delivered, delivered], GAPS))[0]).toEqual([
        { origin: 'a', problem: 'conflict', first_leaf: 2, last_leaf: 2 },
        { origin: 'a', problem: 'missing', first_leaf: 4, last_leaf: 6 },
        { origin: 'b', problem: 'missing', first_leaf: 0, last_leaf: 0 },
      ]);
    });
  },
);
