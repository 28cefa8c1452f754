import { chmodSync, mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { ocsfLine } from '../../broker/api/egress/ocsf/event.ts';
import { ENTRY_KINDS } from '../../broker/audit/entry/entry-format.ts';
import { distortedSamplesOf, entryText, samplesOf } from '../fakes/audit/entry-samples.ts';
import { typeIn } from '../fakes/commands/terminal.ts';
import { startInstance } from '../fakes/instance/instance.ts';
import {
  BILLING,
  operator,
  refusal,
  status,
  untilStatus,
  workload,
} from '../fakes/instance/instance-clients.ts';
import { editYaml } from '../fakes/instance-config.ts';
import { built, counterpart, HERE, must, PYTHON } from './support.ts';

const REQUIREMENTS = join(HERE, 'ocsf/requirements.txt');
const lineOf = (text: string) => ocsfLine(text, 'example.org/lastmile/1');

counterpart("audit entries as OCSF events, validated against OCSF's published schema", [PYTHON], () => {
  let python: string;
  beforeAll(async () => {
    const place = await built('ocsf', [REQUIREMENTS], async (directory) => {
      await must('python3', ['-m', 'venv', directory]);
      const pip = ['-m', 'pip', 'install', '--quiet', '--no-deps', '--only-binary=:all:'];
      await must(join(directory, 'bin/python'), [...pip, '-r', REQUIREMENTS]);
    });
    python = join(place, 'bin/python');
  });

  const problemsOf = async (lines: readonly string[]): Promise<string[]> =>
    JSON.parse(await must(python, ['-I', join(HERE, 'ocsf/validate.py')], { input: lines.join('\n') }));

  test('every kind of entry is valid, also with missing or unexpected members, and so is an unknown kind', async () => {
    const texts = [...ENTRY_KINDS].flatMap((kind) => [...samplesOf(kind), ...distortedSamplesOf(kind)]);
    expect(await problemsOf([...texts, entryText('later', { operation: 'x' })].map(lineOf))).toEqual([]);
  });

  test('the validator reports a missing attribute, a wrong type and a wrong caption', async () => {
    const event = JSON.parse(lineOf(samplesOf('key-use')[0]));
    const wrong = { ...event, actor: undefined, time: 'noon', severity: 'High' };
    expect(await problemsOf([JSON.stringify(wrong)])).toHaveLength(3);
  });

  test("a broker's sink, `audit query` and `audit tail` give the same valid events", async () => {
    using out = mkdtempDisposableSync(join(tmpdir(), 'lastmile-ocsf-'));
    chmodSync(out.path, 0o1777);
    const file = join(out.path, 'audit.ocsf');
    const sinks = [{ name: 'siem', format: 'ocsf', file, interval: '100ms' }];
    const instance = await startInstance({
      prepare: (directory) => editYaml({ directory }, (yaml) => yaml.setIn(['audit', 'sinks'], sinks)),
    });
    await using opened = new AsyncDisposableStack();
    opened.defer(async () => void (await instance.stop()));
    const type = (line: string) => typeIn(out.path, `${line} --instance ${instance.directory}`.split(' '));
    const admin = opened.use(await operator(instance));
    const payments = opened.use(await workload(instance, 'payments'));
    const request = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('m') } as const;
    await payments.sign(request);
    await refusal(payments.sign({ ...request, key: 'billing/secret' }));
    expect((await type(`freeze workload ${BILLING} --reason test`)).code).toBe(0);
    const { logSize } = await status(admin);
    await untilStatus(admin, ({ sinks }) => sinks.every(({ nextLeaf }) => nextLeaf >= logSize));

    const lines = [...new Set(readFileSync(file, 'utf8').split('\n'))].slice(0, logSize);
    expect(await problemsOf(lines)).toEqual([]);
    for (const command of [
      `query --all --oldest-first --before ${logSize}`,
      `tail --from-leaf 0 --limit ${logSize}`,
    ]) {
      expect((await type(`audit ${command} --format ocsf`)).out).toBe(`${lines.join('\n')}\n`);
    }
    const events = lines.map((line) => JSON.parse(line));
    expect(events.find(({ status_code }) => status_code === 'POLICY_DENIED')).toMatchObject({
      src_endpoint: { ip: '127.0.0.1' },
      resources: [{ name: 'billing/secret' }],
    });
    const entities = events.flatMap(({ entity }) => entity ?? []);
    expect(entities).toContainEqual({ type: 'workload', name: BILLING });
    expect(entities.filter(({ name }) => name === 'unknown')).toEqual([]);
  });
});
