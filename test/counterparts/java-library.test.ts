/** Follows docs/integrations/java-library.md against a real broker, and runs the example. */

import { createHash, verify } from 'node:crypto';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { CLIENT_SOURCES } from '../../deploy/release/clients.ts';
import { FakeWorkloadApi } from '../fakes/identity/workload-api.ts';
import { type RunningInstance, runLastmile, startInstance } from '../fakes/instance/instance.ts';
import { PAYMENTS, readProfile, workload } from '../fakes/instance/instance-clients.ts';
import { startTestContainer } from '../fakes/instance/test-container.ts';
import { copyProject, JVM_OPTIONS, MAVEN_ENV, maven, packageWith } from '../journeys/clients/java/maven.ts';
import { releasedClient } from '../journeys/clients/released.ts';
import { violations } from '../with-tools/deploy/json-schema.ts';
import { productionProfileTests } from './production-profile.ts';
import { counterpart, JAVAC, MAVEN, must, put, ROOT, run } from './support.ts';

const EXAMPLE = join(ROOT, 'deploy/examples/java');
const PAGE = readFileSync(join(ROOT, 'docs/integrations/java-library.md'), 'utf8');

const blocks = (language: string) =>
  [...PAGE.matchAll(new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, 'gm'))].map(([, text]) => text);

const fixture = (name: string) => readFileSync(new URL(`java-library/${name}.java`, import.meta.url), 'utf8');

const [LIBRARY] = blocks('xml');
const WITHOUT_EXCLUSION = LIBRARY.replace(/<exclusions>.*<\/exclusions>/s, '');
const [ORDERS] = blocks('java');
const [ORDERS_OUTPUT] = blocks('text');
const DEFAULT_SHADE = `<plugin><artifactId>maven-shade-plugin</artifactId><version>3.6.2</version>
  <executions><execution><goals><goal>shade</goal></goals></execution></executions></plugin>`;
const OTHER_GRPC = ['grpc-netty', 'grpc-protobuf', 'grpc-stub'].map(
  (name) =>
    `<dependency><groupId>io.grpc</groupId><artifactId>${name}</artifactId><version>1.71.0</version></dependency>`,
);

counterpart('the Java library', [MAVEN, JAVAC], () => {
  let scratch: string;
  let release: string;
  let instance: RunningInstance;

  /** Builds a project with the example's plugins. */
  async function build(name: string, dependencies: string[], programs: string[], plugin = ''): Promise<void> {
    const project = join(scratch, name);
    const pom = readFileSync(join(EXAMPLE, 'pom.xml'), 'utf8')
      .replace(/<dependencies>.*<\/dependencies>/s, `<dependencies>${dependencies.join('')}</dependencies>`)
      .replace('</plugins>', `${plugin}</plugins>`);
    await put(join(project, 'pom.xml'), pom);
    for (const program of programs) {
      const [, className] = /^(?:public )?class (\w+)/m.exec(program);
      const sourceSet = className.endsWith('Test') ? 'test' : 'main';
      await put(join(project, `src/${sourceSet}/java/${className}.java`), program);
    }
    await packageWith(release, project);
  }

  beforeAll(async () => {
    scratch = mkdtempSync(join(tmpdir(), 'lastmile-java-'));
    release = await releasedClient('java');
    await must('bash', ['-ec', blocks('sh').join('')], { cwd: release, env: MAVEN_ENV });
    copyProject(EXAMPLE, join(scratch, 'example'));
    await packageWith(release, join(scratch, 'example'));
    await build('service', blocks('xml'), [...blocks('java'), fixture('FinishedPayload')]);
    instance = await startInstance();
  }, 1_800_000);
  afterAll(async () => {
    await instance?.stop();
    rmSync(scratch, { recursive: true, force: true });
  });

  const lastmile = (command: string) =>
    runLastmile([...command.split(' '), '--instance', instance.directory]);

  function program(name: string, project = 'service', env: Record<string, string> = {}): Promise<string> {
    return java(`${project}/target/classes:${project}/target/lib/*`, name, env);
  }

  function java(classPath: string, name: string, env: Record<string, string> = {}): Promise<string> {
    return must('java', [...JVM_OPTIONS, '-cp', classPath, name], {
      cwd: scratch,
      env: { LASTMILE_INSTANCE: instance.directory, ...env },
    });
  }

  function example(directory: string, profile = 'payments', key = 'payments/jwt') {
    return run('java', [...JVM_OPTIONS, '-jar', join(scratch, 'example/target/client.jar'), directory, key], {
      input: 'order 4711',
      env: { LASTMILE_AS: profile },
    });
  }

  test('the unit tests pass, with the published vectors', async () => {
    for (const path of [...CLIENT_SOURCES.java, 'deploy/test-vectors']) {
      cpSync(join(ROOT, path), join(scratch, 'clone', path), { recursive: true });
    }
    const library = join(scratch, 'clone/deploy/clients/java');
    await maven(library, `-DargLine=${JVM_OPTIONS.join(' ')}`, 'test');
    expect(readdirSync(join(library, 'target/surefire-reports'))).toContain('lastmile.client.SealerTest.txt');
  }, 900_000);

  test("the page's first program runs from a default Shade jar, without optional dependencies", async () => {
    await build('shaded', [LIBRARY], [ORDERS], DEFAULT_SHADE);
    const dependencies = join(scratch, 'shaded/target/lib');
    expect(readdirSync(dependencies).join()).not.toMatch(/tink|spiffe|grpc|bcprov/);
    rmSync(dependencies, { recursive: true });
    expect(await java('shaded/target/client.jar', 'Orders')).toBe(ORDERS_OUTPUT);
  }, 600_000);

  test('the library and its stubs work beside another gRPC version', async () => {
    await build('beside', [LIBRARY, ...OTHER_GRPC], [ORDERS, fixture('OwnGrpc')]);
    expect(await program('OwnGrpc', 'beside')).toBe(`${ORDERS_OUTPUT}UNIMPLEMENTED\n`);
  }, 600_000);

  test('a project without the exclusion inherits gRPC for the stubs, and its default Shade jar runs the client', async () => {
    const stubs = fixture('OwnGrpc').replace('io.grpc.netty.', 'io.grpc.netty.shaded.io.grpc.netty.');
    await build('inheriting', [WITHOUT_EXCLUSION], [ORDERS, stubs], DEFAULT_SHADE);
    expect(await program('OwnGrpc', 'inheriting')).toBe(`${ORDERS_OUTPUT}UNIMPLEMENTED\n`);
    rmSync(join(scratch, 'inheriting/target/lib'), { recursive: true });
    expect(await java('inheriting/target/client.jar', 'Orders')).toBe(ORDERS_OUTPUT);
  }, 600_000);

  test("the jar's Maven metadata and its SBOM name every shaded library", async () => {
    const fileOf = (ending: string) =>
      join(
        release,
        readdirSync(release).find((name) => name.endsWith(ending)),
      );
    const sbom = JSON.parse(readFileSync(fileOf('.jar.cdx.json'), 'utf8'));
    expect(violations('bom-1.6.schema.json', [sbom])).toEqual([]);
    const members = (await must('jar', ['tf', fileOf('.jar')])).split('\n');
    for (const { group, name } of sbom.components) {
      expect(members).toContain(`META-INF/maven/${group}/${name}/pom.properties`);
    }

    const list = 'org.apache.maven.plugins:maven-dependency-plugin:3.11.0:list';
    const project = join(scratch, 'resolved');
    const pom = readFileSync(fileOf('.pom'), 'utf8');
    await put(join(project, 'pom.xml'), pom);
    await maven(project, list, '-DincludeScope=runtime', '-DoutputFile=list');
    const shaded = [...readFileSync(join(project, 'list'), 'utf8').matchAll(/(\S+):(\S+):jar:([^:]+):/g)]
      .filter(([, group]) => pom.includes(`<include>${group}:*</include>`))
      .map(([, group, name, version]) => `pkg:maven/${group}/${name}@${version}`);
    const listed = sbom.components.map(({ purl }) => purl);
    expect(listed.filter((purl) => !purl.includes('/io.netty/')).sort()).toEqual(shaded.sort());
    expect(listed).toContainEqual(expect.stringMatching(/io.netty\/netty-codec-http2@[\d.]+Final$/));
  }, 600_000);

  test('the client works beside another gRPC version without the exclusion too', async () => {
    await build('mixed', [WITHOUT_EXCLUSION, ...OTHER_GRPC], [ORDERS]);
    expect(await program('Orders', 'mixed')).toBe(ORDERS_OUTPUT);
  }, 600_000);

  test('Nimbus verifies a JWT with the key set', async () => {
    expect(await program('Tokens')).toBe('order-42\n');
  });

  test('Nimbus verifies a finished payload under an Ed25519 key', async () => {
    const rule = {
      id: 'finished',
      workloads: [PAYMENTS],
      keys: ['tokens/edwards'],
      operations: ['sign-jwt'],
      jwt: { finishedPayload: true },
    };
    const policy = join(instance.directory, 'policy.yaml');
    await put(policy, readFileSync(policy, 'utf8').replace(/^rules:\n/m, `$&  - ${JSON.stringify(rule)}\n`));
    await lastmile('keys create tokens/edwards --purpose sign --algorithm Ed25519');
    await lastmile('policy reload');
    expect(await program('FinishedPayload')).toBe('true mine\n');
  });

  test('the generic call reaches another method', async () => {
    expect(await program('Keys')).toBe('[ES256]\n');
  });

  test("the page's unit tests passed in the build, before a broker started", () => {
    const report = readFileSync(join(scratch, 'service/target/surefire-reports/ServiceTest.txt'), 'utf8');
    expect(report).toContain('Tests run: 2, Failures: 0, Errors: 0, Skipped: 0');
  });

  test("a program connects with the test container's profiles", async () => {
    await using container = await startTestContainer();
    expect(await program('Receipts', 'service', { LASTMILE_TEST_URL: container.url })).toBe(
      'verified\ndenied: true\n',
    );
  }, 600_000);

  test('the SPIRE program takes its SVID from the Workload API', async () => {
    const { target, brokerId, certificate, key, trustBundle } = readProfile(instance, 'payments');
    const read = (file: string) => readFileSync(join(instance.directory, file), 'utf8');
    const agent = await FakeWorkloadApi.start({
      svids: [{ spiffeId: PAYMENTS, certificate: read(certificate), key: read(key) }],
      x509Bundles: { 'example.org': read(trustBundle) },
    });
    onTestFinished(() => agent.stop());
    const address = await agent.listenOnLoopback();
    const connectAs = async (spiffeId: string) => {
      const profile = { target, brokerId, workloadApi: true, spiffeId };
      await put(join(instance.directory, 'client/orders.json'), JSON.stringify(profile));
      return await program('WithSpire', 'service', { SPIFFE_ENDPOINT_SOCKET: address });
    };
    expect(await connectAs(PAYMENTS)).toContain('BEGIN PUBLIC KEY');
    await expect(connectAs(`${PAYMENTS}-other`)).rejects.toThrow('SVID_MISSING');
  });

  test('Tink encrypts with a keyset, and the rewrapped keyset needs only the new version', async () => {
    const output = 'order 4711\n';
    expect(await program('WithTink')).toBe(output);
    await lastmile('keys rotate payments/data --overlap 0s --no-wait --reason scheduled');
    await expect.poll(() => program('Rewrap'), { timeout: 240_000 }).toBe('version 2\n');
    const digest = () =>
      createHash('sha256')
        .update(readFileSync(join(scratch, 'orders.keyset')))
        .digest('hex');
    const rewrapped = digest();
    await lastmile('keys suspend payments/data@1 --reason retired');
    expect(await program('WithTink')).toBe(output);
    expect(digest()).toBe(rewrapped);
  }, 600_000);

  test('the example signs with a profile that `workload add` wrote', async () => {
    const target = `127.0.0.1:${instance.workloadsPort}`;
    await lastmile(`client add shop --spiffe-id spiffe://example.org/shop --target ${target}`);
    await lastmile('workload add shop --key payments/jwt --allow sign');
    const { code, stdout, stderr } = await example(instance.directory, 'shop');
    expect({ code, stderr }).toEqual({ code: 0, stderr: expect.stringMatching(/^version 1, entry \d+ of /) });
    await using payments = await workload(instance, 'payments');
    const { pem } = await payments.getPublicKey({ key: 'payments/jwt' });
    expect(verify('sha256', Buffer.from('order 4711'), pem, Buffer.from(stdout.trim(), 'hex'))).toBe(true);
  });

  productionProfileTests((directory) => example(directory));
});
