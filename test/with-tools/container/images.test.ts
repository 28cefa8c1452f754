// @module-tag slow

/**
 * Builds and runs the images on a real engine, following docs/guides/install-container.md. The tests share one build
 * and run in order.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { machine } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { parse } from 'yaml';
import { HEAP_FLAGS } from '../../../broker/server/process/heap-flags.ts';
import pinned from '../../../deploy/release/node.json' with { type: 'json' };
import { Guide } from '../../fakes/commands/guide.ts';
import { BROKER_ID, configure, readmeOn, WORKLOAD_ID } from './deployment.ts';
import { BASE, Engine } from './engine.ts';
import { REPOSITORY } from './isolated-host.ts';

const PATIENTLY = { timeout: 120_000, interval: 500 };
const README = readFileSync(join(REPOSITORY, 'docs/guides/install-container.md'), 'utf8');

let engine: Engine;
let readme: Guide;
/** The example project, with the SDK installed. */
let project: string;

beforeAll(async () => {
  engine = await Engine.start();
  await engine.importBase();
  readme = readmeOn(engine, {
    // Install on this machine, because the engine's host cannot reach a registry.
    'npm install': async () => {
      project = (await readme.run('pwd')).printed.trim();
      const env = Object.entries(process.env).filter(([name]) => !/^npm_|^NODE_ENV$|^INIT_CWD$/i.test(name));
      const args = ['install', '--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts'];
      execFileSync('npm', args, { cwd: project, env: Object.fromEntries(env), stdio: 'pipe' });
    },
  });
  await readme.follow('Build');
}, 900_000);

afterAll(() => engine?.[Symbol.asyncDispose]());

const inImage = (image: string, commands: string): Promise<string> =>
  engine.sh(`docker run --rm --network none --entrypoint sh ${image} -ec '${commands}'`);
const stateOf = async (container: string): Promise<Record<string, unknown>> =>
  JSON.parse(await engine.sh(`docker inspect --format '{{json .State}}' ${container}`));

describe('the images', () => {
  test('the default image has the build, but no sources, build tools or PKCS#11 module', async () => {
    const absent = ['broker/main.ts', 'node_modules/typescript', 'node_modules/vitest', '.git']
      .map((path) => `/opt/lastmile/${path}`)
      .concat('/usr/bin/g++', '/usr/lib/softhsm', '/usr/local/lib/lastmile-test');
    const present = ['broker/main.js', 'node_modules/pkcs11js/build/Release/pkcs11.node'].map(
      (path) => `/opt/lastmile/${path}`,
    );
    const found = await inImage(
      'lastmile:broker',
      `ls -d ${[...present, ...absent].join(' ')} 2>/dev/null || :`,
    );
    expect(found.split('\n')).toEqual(present);
  });

  test.each(['broker', 'test'])("the %s image runs the pinned Node instead of its base's", async (name) => {
    expect(await inImage(BASE, 'node --version')).not.toBe(`v${pinned.version}`);
    expect(await inImage(`lastmile:${name}`, 'node --version')).toBe(`v${pinned.version}`);
  });

  test('the test image contains no key, token, configuration or package mirror address', async () => {
    const hosts = ['sources.list', 'npmrc'].map((name) => {
      const text = readFileSync(join(engine.directory, 'site', name), 'utf8');
      return new URL(/^(?:deb |registry=)(\S+)/m.exec(text)![1]!).host;
    });
    const patterns = [...hosts, 'PRIVATE.KEY-----$'].map((pattern) => `-e "${pattern}"`).join(' ');
    const files =
      'find /etc/lastmile /var/lib/lastmile /var/lib/softhsm /run/secrets /tmp -type f 2>/dev/null';
    const texts = `grep -rIl ${patterns} /etc /root /var /opt/lastmile/broker /opt/lastmile/package-lock.json`;
    expect(await inImage('--user 0 lastmile:test', `${files} || :; ${texts} || :`)).toBe('');
    const history = await engine.sh('docker history --no-trunc lastmile:test');
    expect(hosts.filter((host) => history.includes(host))).toEqual([]);
  });

  test('the image contains the documents that the systemd unit names', async () => {
    const unit = readFileSync(join(REPOSITORY, 'deploy/systemd/lastmile.service'), 'utf8');
    const documents = [...unit.matchAll(/file:\/\/(\S+)/g)].map(([, path]) => path).sort();
    expect(documents.length).toBeGreaterThan(0);
    expect((await inImage('lastmile:broker', `ls ${documents.join(' ')}`)).split('\n')).toEqual(documents);
  });

  test('the Docker build context includes the sources, but not private keys, PINs, .git, node_modules or stray files', async () => {
    const sent = ['broker/main.ts', 'deploy/container/health.sh', 'package.json'];
    const kept = [
      '.lastmile/pki/ca.key',
      '.lastmile.2030/secrets/token-a.pin',
      '.git/config',
      'notes.txt',
      'pin',
    ];
    const context = join(engine.directory, 'context');
    for (const path of [...sent, ...kept, 'broker/.lastmile/pki/ca.key', 'broker/client/node_modules/x']) {
      mkdirSync(dirname(join(context, path)), { recursive: true });
      writeFileSync(join(context, path), '');
    }
    await engine.sh(`cp .dockerignore ${context}
      printf 'FROM ${BASE}\nCOPY . /sent' | DOCKER_BUILDKIT=1 docker build --file - --tag sent ${context}`);
    expect((await inImage('sent', 'find /sent -type f -printf "%P\\n" | sort')).split('\n')).toEqual(sent);
  });
});

describe('the test container', () => {
  test('runs without root and passes the tests of deploy/examples/ci, from the host and from another container', async () => {
    await readme.next('The test container');
    await engine.sh('docker network create job && docker network connect --alias lastmile job lastmile-test');
    const inJob = `docker run --rm --network job --volume ${project}:/project:ro --workdir /project`;
    const url = '--env LASTMILE_TEST_URL=http://lastmile:7440';
    expect(await engine.sh(`${inJob} ${url} ${BASE} node --test`)).toMatch(/pass 2\n. fail 0/);
    expect(new Set((await processesOf('lastmile-test')).map(({ uid }) => uid))).toEqual(new Set([10_001]));

    const ask = `for (const path of process.argv.slice(1)) {
      const answer = await fetch("http://127.0.0.1:7440/clients/" + path);
      console.log(answer.status, await answer.text());
    }`;
    const [unknown, outside] = (await engine.sh(`node -e '${ask}' nobody ..%2Fpki%2Fca`)).split('\n\n');
    expect(unknown).toMatch(/^404 there is no client nobody: `lastmile client add nobody /);
    expect(outside).toMatch(/^404 /);
    await vi.waitFor(async () => {
      expect(await stateOf('lastmile-test')).toMatchObject({ Health: { Status: 'healthy' } });
    }, PATIENTLY);
    await readme.next('The test container');
    expect(await stateOf('lastmile-test')).toMatchObject({ ExitCode: 0 });
  });

  test.each(['GitHub Actions', 'GitLab'])(
    "passes the shell steps of the CI tutorial's job for %s",
    async (service) => {
      // The engine's host reaches no registry, and the project is already installed.
      const fill = { 'npm install && ': '', 'node:26': BASE };
      const { jobs, test: gitlab } = parse(
        new Guide('docs/tutorials/test-in-ci.md', { cwd: project }).take(service, fill),
      );
      const { LASTMILE_TEST_URL } = gitlab?.variables ?? jobs.test.env;
      const steps: string[] = gitlab
        ? [...gitlab.script, ...gitlab.after_script]
        : jobs.test.steps.flatMap(({ run }) => run ?? []);
      const printed = await engine.sh(`docker rm --force lastmile-test
      cd ${project}
      export LASTMILE_IMAGE=lastmile:test LASTMILE_TEST_URL=${LASTMILE_TEST_URL}
      ${steps.filter((step) => !step.includes('docker login')).join('\n')}
      docker stop lastmile-test`);
      expect(printed).toMatch(/pass 2\n. fail 0/);
    },
  );

  test.each([
    ['policy.yaml', 'version: 1\nrulez: []', /policy\.yaml:2:1: .*rules.*policy\.yaml is refused/s],
    ['policy.yml', 'version: 1', /has policy\.yml, which would not be used/],
    ['setup.sh', 'lastmile keys create shop/x\ntrue', /--purpose.*setup\.sh has failed/s],
  ])('exits with an explanation if %s is invalid', async (name, text, why) => {
    const file = join(engine.directory, name);
    writeFileSync(file, text, { mode: 0o644 });
    const ended = await engine.attempt(
      `docker run --rm --volume ${file}:/etc/lastmile/${name}:ro lastmile:test`,
    );
    expect(ended).toEqual({ code: 1, printed: expect.stringMatching(why) });
  });
});

/** Lists a container's processes, oldest first. */
async function processesOf(container: string): Promise<readonly { uid: number; command: string }[]> {
  const lines = (await engine.sh(`docker top ${container} -ww -o pid,uid,args`)).split('\n').slice(1);
  return lines.map((line) => {
    const [, uid = '', command = ''] = /^\s*\d+\s+(\d+)\s+(.*)$/.exec(line) ?? [];
    return { uid: Number(uid), command };
  });
}

/** Signs with the SDK, in a container of its own, and verifies. */
async function signFromOutside(network: string, target: string): Promise<void> {
  const program = `import { verify } from "node:crypto";
    import { connect } from "lastmile-client";
    const svid = { certificateFile: "/svid/svid.pem", keyFile: "/svid/svid.key", trustBundleFile: "/svid/bundle.pem" };
    await using client = await connect({ target: "${target}", brokerId: "${BROKER_ID}", svid });
    const message = Buffer.from("from outside");
    const { signature } = await client.sign({ key: "first/key", algorithm: "ES256", message });
    const { pem } = await client.getPublicKey({ key: "first/key" });
    console.log(verify("sha256", message, { key: pem, dsaEncoding: "ieee-p1363" }, signature));`;
  const mounts = `--volume ${project}:/project:ro --volume ${engine.directory}/workload:/svid:ro --workdir /project`;
  expect(
    await engine.sh(
      `docker run --rm --interactive --network ${network} ${mounts} ${BASE} node --input-type=module <<<'${program}'`,
    ),
  ).toBe('true');
}

describe('the production container', () => {
  beforeAll(async () => {
    await configure(engine, readme);
    const rule = {
      id: 'first',
      workloads: [WORKLOAD_ID],
      keys: ['first/key'],
      operations: ['sign', 'verify'],
    };
    appendFileSync(join(engine.directory, 'config/policy.yaml'), `rules: [${JSON.stringify(rule)}]\n`);
    await readme.follow('Run');
  });

  test('has a read-only root, and runs only init and the broker as root', async () => {
    const written = await engine.attempt('docker exec lastmile touch /opt/lastmile/x');
    expect(written.printed).toContain('Read-only file system');
    const processes = (await processesOf('lastmile')).filter(({ command }) =>
      /^(tini|\S*node) /.test(command),
    );
    const [init, broker, ...children] = processes;
    expect([init?.uid, init?.command, broker?.uid]).toEqual([0, expect.stringMatching(/^tini /), 0]);
    expect(broker?.command.split(' ')).toEqual(expect.arrayContaining(['--disable-sigusr1', ...HEAP_FLAGS]));
    const uids = children.map(({ uid }) => uid);
    expect(uids).toEqual(expect.arrayContaining([64_000, 64_001, 64_010]));
    expect(new Set([0, ...uids]).size).toBe(uids.length + 1);
  });

  test('signs for another container through the published port, and serves metrics', async () => {
    const host = await engine.sh(`docker inspect --format '{{.NetworkSettings.Gateway}}' lastmile`);
    await signFromOutside('bridge', `${host}:7443`);
    const scrape = `node -e 'console.log(await (await fetch("http://127.0.0.1:9464/metrics")).text())'`;
    await vi.waitFor(
      async () => expect(await engine.sh(scrape)).toMatch(/^lastmile_\w+\{.*Sign.*\} 1$/m),
      PATIENTLY,
    );
  });

  test('signs through the agent image, which runs the sidecar example without root', async () => {
    await readme.follow('The agent');
    const manifest = readFileSync(
      join(REPOSITORY, 'deploy/kubernetes/agent-sidecar/deployment.yaml'),
      'utf8',
    );
    const [sidecar] = parse(manifest).spec.template.spec.initContainers;
    const host = await engine.sh(`docker inspect --format '{{.NetworkSettings.Gateway}}' lastmile`);
    const files = join(engine.directory, 'sidecar');
    const identity = { certificate: 'svid.pem', private_key: 'svid.key', trust_bundle: 'bundle.pem' };
    await engine.sh(`cp -r ${engine.directory}/workload ${files}`);
    writeFileSync(join(files, 'command.sh'), sidecar.command.at(-1));
    writeFileSync(
      join(files, 'agent.yaml'),
      JSON.stringify({ target: `${host}:7443`, broker_id: BROKER_ID, ...identity }),
    );
    await engine.sh(`chown -R 10001 ${files} && cd ${files} && install -d -o 10001 run certificates
      docker run --detach --name agent --read-only --cap-drop ALL --volume "$PWD:/etc/web:ro" --volume "$PWD/run:/run/web" \
        --volume "$PWD/certificates:/etc/certificates:ro" --entrypoint sh lastmile:agent -e /etc/web/command.sh`);
    const probe = `docker logs agent && docker exec agent ${sidecar.startupProbe.exec.command.join(' ')}`;
    await vi.waitFor(() => engine.sh(probe), PATIENTLY);
    expect((await processesOf('agent')).map(({ uid }) => uid)).toEqual([10_001]);

    const client = `/usr/lib/${machine()}-linux-gnu/pkcs11/p11-kit-client.so`;
    await engine.sh(`cd ${files} && head -c 32 /dev/zero >run/digest
      P11_KIT_SERVER_ADDRESS="unix:path=$PWD/run/pkcs11.sock" pkcs11-tool --module ${client} \
        --sign --mechanism ECDSA --input-file run/digest --output-file run/signature`);
    expect(readFileSync(join(files, 'run/signature'))).toHaveLength(64);
    await engine.sh('docker stop agent');
    expect(await stateOf('agent')).toMatchObject({ ExitCode: 0 });
  });

  test('passes its Docker health check, which fails with a hint about `listen.metrics` if pointed at the wrong address', async () => {
    await vi.waitFor(async () => {
      expect(await stateOf('lastmile')).toMatchObject({ Health: { Status: 'healthy' } });
    }, PATIENTLY);
    expect(
      await engine.attempt('docker exec --env LASTMILE_HEALTH_ADDRESS=127.0.0.1:1 lastmile lastmile-health'),
    ).toEqual({ code: 1, printed: expect.stringContaining('lacks `listen.metrics`') });
  });

  test('shuts down cleanly on SIGTERM after an upgrade replaced the broker process', async () => {
    expect(await engine.sh('docker exec lastmile lastmile upgrade --reason "a test"')).toContain('main.js');
    // A kill at the end of the stop timeout would be exit code 137.
    await readme.follow('Stop');
  });

  test('signs with its existing keys under Docker Compose, where Prometheus scrapes it and loads the alert rules', async () => {
    await readme.next('Compose');
    await signFromOutside('compose_default', 'lastmile:7443');
    const query =
      'docker-compose exec -T prometheus promtool query instant http://127.0.0.1:9090 lastmile_serving';
    await vi.waitFor(async () => expect((await readme.run(query)).printed).toContain('=> 1'), PATIENTLY);
    await readme.next('Compose');
    const rules = `node -e 'console.log(await (await fetch("http://127.0.0.1:9090/api/v1/rules")).text())'`;
    expect(await engine.sh(rules)).toContain('"type":"alerting"');
    expect(await readme.next('Compose')).toContain('Removing');
    expect(existsSync(join(engine.directory, 'state/state/state.db'))).toBe(true);
  });
});

describe('bad input', () => {
  const CAPABILITIES = ['CHOWN', 'DAC_OVERRIDE', 'KILL', 'SETGID', 'SETUID']
    .map((name) => `--cap-add ${name}`)
    .join(' ');
  const CONFIG = '--volume $PWD/config:/etc/lastmile:ro';
  const STATE = '--volume $PWD/state:/var/lib/lastmile';
  const RIGHT = `${CAPABILITIES} ${CONFIG} ${STATE}`;
  /** `docker run` on a copy of the deployment above, after `change`. */
  const run = (change: string, options: string): string => `cd "$(mktemp -d)"
    cp -a /etc/lastmile config && cp -a /var/lib/lastmile state
    ${change}
    docker run --read-only --tmpfs /tmp --cap-drop ALL ${options}`;

  test.each([
    [
      'no configuration',
      '',
      `${CAPABILITIES} ${STATE}`,
      2,
      'lastmile.yaml:1:1: cannot be read: ENOENT',
      'mount its directory',
    ],
    [
      'an empty mount',
      'rm -r config/*',
      RIGHT,
      2,
      'lastmile.yaml:1:1: cannot be read: ENOENT',
      '`lastmile init`',
    ],
    [
      'an invalid configuration',
      'echo "lisen: {}" >>config/lastmile.yaml',
      RIGHT,
      2,
      'unknown field',
      'listen',
    ],
    [
      'a world-writable configuration',
      'chmod 666 config/lastmile.yaml',
      RIGHT,
      2,
      'can be changed by others',
      '`chmod go-w /etc/lastmile/lastmile.yaml`',
    ],
    [
      'a world-writable directory',
      'chmod 777 config',
      RIGHT,
      2,
      'can be changed by others',
      '`chmod go-w /etc/lastmile`',
    ],
    ['read-only state', '', `${RIGHT}:ro`, 1, 'is on a read-only file system', 'without `:ro`'],
    [
      'an empty read-only volume',
      'rm -r state/*',
      `${RIGHT}:ro`,
      1,
      'is on a read-only file system',
      '--volume DIRECTORY:/var/lib/lastmile`',
    ],
    [
      'another user',
      '',
      `${RIGHT} --user 1000`,
      2,
      'lastmile.yaml:1:1: cannot be read: EACCES',
      'this is user id 1000',
    ],
    [
      'no capabilities',
      '',
      `${CONFIG} ${STATE}`,
      1,
      'the broker lacks CAP_',
      '`--cap-add KILL --cap-add SETGID --cap-add SETUID`',
    ],
  ])('exits with the reason and the fix for %s', async (_, change, options, code, reason, remedy) => {
    const ended = await engine.attempt(run(change, `--rm ${options} lastmile:softhsm`));
    expect(ended).toEqual({ code, printed: expect.stringContaining(reason) });
    expect(ended.printed).toContain(remedy);
    expect(ended.printed).not.toMatch(/^\s+at /m);
    expect(README).toContain(`| \`${reason}\` |`);
  });

  test('reports an unreachable token as unhealthy, and recovers after the suggested fix', async () => {
    const cases = [
      ['no-module', '', 'lastmile:broker', 'install the module there'],
      ['no-tokens', 'chown -R 0:0 state/tokens', 'lastmile:softhsm', 'user id 64010 may not read'],
    ] as const;
    for (const [name, change, image] of cases)
      await engine.sh(run(change, `--detach --name ${name} ${RIGHT} ${image}`));
    for (const [name, , , reason] of cases) {
      await vi.waitFor(async () => {
        const health = await engine.attempt(`docker exec ${name} lastmile-health`);
        expect(health).toEqual({ code: 1, printed: expect.stringContaining('no token serves') });
        expect((await engine.attempt(`docker exec ${name} lastmile status`)).printed).toContain(reason);
      }, PATIENTLY);
      expect(README).toContain(`| \`${reason}\` |`);
    }
    const [, chown] = /`(chown .*?)`/.exec(await engine.sh('docker logs no-tokens')) ?? [];
    await engine.sh(`docker exec no-tokens ${chown} && docker exec no-tokens lastmile-health --wait`);
    await engine.sh('docker rm --force no-module no-tokens');
  });

  test('uses a module that is added to the default image as documented', async () => {
    const context = join(engine.directory, 'own-module');
    mkdirSync(join(context, 'hsm'), { recursive: true });
    writeFileSync(join(context, 'Dockerfile'), readme.take("Add your HSM's module"));
    await engine.sh(`docker create --name vendor lastmile:softhsm
      docker cp --follow-link vendor:/usr/lib/softhsm/libsofthsm2.so ${context}/hsm/
      docker cp vendor:/etc/softhsm/softhsm2.conf ${context}/hsm/
      DOCKER_BUILDKIT=1 docker build --tag own-module ${context}`);
    const change = `sed -i 's,/usr/lib/softhsm,/opt/hsm,; /^    pin:/a\\    environment: { SOFTHSM2_CONF: /opt/hsm/softhsm2.conf }' config/lastmile.yaml`;
    await engine.sh(run(change, `--detach --name own-module ${RIGHT} own-module`));
    await engine.sh('docker exec own-module lastmile-health --wait');
    expect(readme.left()).toEqual([]);
  });
});

test('follows the guide with `--user`, as docs/guides/run-without-root.md adapts it', async () => {
  await engine.sh(`docker ps --all --quiet | xargs -r docker rm --force
    rm -rf /etc/lastmile/* /var/lib/lastmile/* ${engine.directory}/workload`);
  const guide = readmeOn(engine);
  const steps = await configure(engine, guide, {
    '--for container': '--for container --user 10001',
    64010: '10001',
  });
  await engine.sh(steps.match(/^ +(chown|chmod) .*$/gm)?.join('\n') ?? 'false');
  await guide.follow('Run');
  const withoutCapabilities = await engine.attempt('docker exec --user 0 lastmile lastmile config check');
  expect(withoutCapabilities.printed).toContain('SETUID and SETGID');
  await new Guide('docs/guides/run-without-root.md', { cwd: REPOSITORY, env: engine.env }).next(
    'Containers',
    {
      '/var/backups/lastmile': join(engine.directory, 'backups'),
    },
  );
  expect(existsSync(join(engine.directory, 'backups/sunday/manifest.json'))).toBe(true);
  await guide.follow('Stop');
  await guide.run('export DOCKER_BUILDKIT=1 LASTMILE_USER=10001:10001');
  await guide.next('Compose');
  const privileges = await guide.run(
    "docker-compose exec -T lastmile grep -E '^(Uid|CapEff)' /proc/1/status",
  );
  expect(privileges.printed).toMatch(/^Uid:\s+10001\s.*\nCapEff:\s+0+$/m);
});

test("stopping the test's Docker engine leaves no files, processes, mounts or cgroups, even with a container running", async () => {
  expect(await engine.sh('docker ps --quiet')).not.toBe('');
  await engine[Symbol.asyncDispose]();
  const name = engine.directory.split('/').at(-1)!;
  const found = (command: string): string => spawnSync('sh', ['-c', command], { encoding: 'utf8' }).stdout;
  expect(existsSync(engine.directory)).toBe(false);
  expect(
    found(
      'cat /proc/[0-9]*/cgroup /proc/[0-9]*/cmdline /proc/self/mountinfo; find /sys/fs/cgroup -maxdepth 2',
    ),
  ).not.toContain(name);
});

test("after the test's Docker engine stops, guide commands fail instead of running on the real host", async () => {
  expect(await readme.run('echo ran')).toEqual({ code: 1, printed: expect.stringContaining('has ended') });
});
