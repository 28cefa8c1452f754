import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { ownProtoFiles } from '../conformance/contract.ts';
import { type RunningInstance, startInstance } from '../fakes/instance/instance.ts';
import { readProfile } from '../fakes/instance/instance-clients.ts';
import { condaBin, MICROMAMBA } from './conda.ts';
import { counterpart, must, PROTOC, ROOT, run } from './support.ts';

counterpart('grpcurl', [MICROMAMBA, PROTOC], () => {
  let bin: string;
  let instance: RunningInstance;
  beforeAll(async () => {
    [bin, instance] = await Promise.all([condaBin('grpcurl=1.9.3'), startInstance()]);
  });
  afterAll(() => instance?.stop());

  function grpcurl(name: 'payments' | 'operator', options: readonly string[], ...command: string[]) {
    const { trustBundle, certificate, key, brokerDnsName, target, control } = readProfile(instance, name);
    const tls = ['-cacert', trustBundle, '-cert', certificate, '-key', key, '-authority', brokerDnsName];
    const args = [
      ...tls,
      '-connect-timeout',
      '120',
      ...options,
      name === 'payments' ? target : control,
      ...command,
    ];
    return run(join(bin, 'grpcurl'), args, { cwd: instance.directory });
  }

  test('runs the commands of the manual', async () => {
    const page = readFileSync(join(ROOT, 'docs/reference/api.md'), 'utf8');
    const [, script = ''] = /```sh\n([^`]*grpcurl[^`]*)```/.exec(page) ?? [];
    const { code, stdout, stderr } = await run(
      'sh',
      ['-ec', script.replaceAll('7443', String(instance.workloadsPort))],
      {
        cwd: instance.directory,
        env: { PATH: `${bin}:${process.env['PATH']}` },
      },
    );
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
    expect(stdout).toMatch(/^grpc.health.v1.Health\nlastmile.v1.Attestation\nlastmile.v1.KeyUse\n/);
    expect(stdout).toContain('"signature": "');
  });

  test("prints a refusal's reason, and cannot describe the other listener's services", async () => {
    const request = JSON.stringify({ key: 'billing/invoices', algorithm: 'ES256', message: 'aGk=' });
    const refused = await grpcurl('payments', ['-d', request], 'lastmile.v1.KeyUse/Sign');
    expect(refused.stderr).toContain('"reason": "POLICY_DENIED"');
    expect((await grpcurl('payments', [], 'describe', 'lastmile.v1.Admin')).stderr).toContain('not found');
    expect((await grpcurl('operator', [], 'lastmile.v1.Admin/GetStatus')).stdout).toContain('"processes"');
  });

  test("prints each alarm's remedy, and an error's cause", async () => {
    const { alarms } = JSON.parse((await grpcurl('operator', [], 'lastmile.v1.Admin/GetStatus')).stdout);
    expect(alarms.find(({ id }) => id === 'log-not-witnessed')).toMatchObject({
      severity: 'warning',
      remedy: expect.arrayContaining([expect.objectContaining({ page: expect.stringMatching(/^docs\//) })]),
    });
    const refused = await grpcurl(
      'operator',
      ['-d', '{"origin":"b","reason":"test"}'],
      'lastmile.v1.Admin/RemoveClusterMember',
    );
    expect(refused.stderr).toContain('"cause": "standalone"');
  });

  test.each(['payments', 'operator'] as const)(
    'describes every message to %s as protoc does',
    async (name) => {
      const proto = join(ROOT, 'broker/proto');
      const compiled = join(instance.directory, `${name}.protoset`);
      const includes = [`--proto_path=${proto}`, `--proto_path=${proto}/third-party`, '--include_imports'];
      await must('protoc', [...includes, `--descriptor_set_out=${compiled}`, ...ownProtoFiles()]);
      const services = (await grpcurl(name, [], 'list')).stdout
        .split('\n')
        .filter((line) => line.startsWith('lastmile.'));
      expect(services.length).toBeGreaterThan(1);
      for (const service of services) {
        const [reflected, expected] = ['reflected', 'expected'].map((kind) =>
          join(instance.directory, `${kind}-${service}`),
        );
        await grpcurl(name, ['-proto-out-dir', reflected!], 'describe', service);
        await must(join(bin, 'grpcurl'), [
          '-protoset',
          compiled,
          '-proto-out-dir',
          expected!,
          'describe',
          service,
        ]);
        expect(declarationsIn(reflected!)).toEqual(declarationsIn(expected!));
      }
    },
  );
});

/** Returns the lines of Lastmile's own files, without those that reflection leaves out. */
function declarationsIn(directory: string): readonly string[] {
  const folder = join(directory, 'lastmile/v1');
  return readdirSync(folder)
    .flatMap((file) => readFileSync(join(folder, file), 'utf8').split('\n'))
    .map((line) => line.replace(' [deprecated = true]', '').trim())
    .filter((line) => !/^(option |reserved |import |$)/.test(line));
}
