/** Validates the agent's systemd unit and sidecar, and runs their commands with a stand-in for nginx. */

import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { pathWithAgent } from '../../fakes/agent/agent.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { violations } from './json-schema.ts';
import { REPOSITORY } from './releases.ts';

const UNIT = join(REPOSITORY, 'deploy/systemd/lastmile-agent-nginx.service');
const SIDECAR = parse(
  readFileSync(join(REPOSITORY, 'deploy/kubernetes/agent-sidecar/deployment.yaml'), 'utf8'),
);
let instance: RunningInstance;
let folder: string;

beforeAll(async () => {
  instance = await startInstance();
  folder = join(instance.directory, 'web');
  mkdirSync(join(folder, 'certificates'), { recursive: true });
  writeFileSync(join(folder, 'agent.yaml'), 'as: payments\ninstance: ..\n');
  writeFileSync(join(folder, 'nginx'), '#!/bin/sh\nexit 7\n', { mode: 0o755 });
});
afterAll(() => instance.stop());

function start(command) {
  const [program, ...args] = command.map((word) =>
    word.replace(/\/(etc|run)\/(web|lastmile-agent)|\/etc/g, folder).replace('www-data', process.getgid()),
  );
  const child = spawn(program, args, { env: { PATH: pathWithAgent(folder) }, stdio: 'ignore' });
  onTestFinished(() => void child.kill());
  return child;
}
const exitCode = async (command) => (await once(start(command), 'exit'))[0];

test("the agent's example unit passes systemd-analyze, and its ExecStart command returns the application's exit code", async () => {
  const verified = spawnSync('systemd-analyze', ['verify', '--man=no', UNIT], { encoding: 'utf8' });
  expect(verified.stderr).not.toContain('lastmile-agent');
  expect(verified.status).toBe(0);
  const [, command] = /^ExecStart=((?:.*\\\n)*.*)/m.exec(readFileSync(UNIT, 'utf8'));
  expect(await exitCode(['sh', '-c', command])).toBe(7);
});

test('the sidecar example matches the schemas of the Kubernetes API', () => {
  // The schemas lack Deployment. A StatefulSet has every field that the example uses.
  const set = { ...SIDECAR, kind: 'StatefulSet', spec: { ...SIDECAR.spec, serviceName: 'web' } };
  expect(violations('kubernetes.json', [set])).toEqual([]);
});

test("after each sidecar start, the application's liveness probe fails until the application has started again", async () => {
  const {
    initContainers: [sidecar],
    containers: [application],
  } = SIDECAR.spec.template.spec;
  for (let starts = 0; starts < 2; starts++) {
    const agent = start(sidecar.command);
    await expect.poll(() => exitCode(sidecar.startupProbe.exec.command)).toBe(0);
    expect(await exitCode(application.livenessProbe.exec.command)).not.toBe(0);
    expect(await exitCode(application.command)).toBe(7);
    expect(await exitCode(application.livenessProbe.exec.command)).toBe(0);
    agent.kill();
    await once(agent, 'exit');
  }
});
