/** Checks that the tests' Kubernetes node runs pods, reaches no other network and leaves the machine as it was. */

import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { MICROMAMBA } from '../conda.ts';
import { counterpart, GCC } from '../support.ts';
import { KubernetesNode } from './kubernetes/node.ts';

const SYSCTLS =
  'cd /proc/sys && grep . vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/*}';
const LARGE_PODS = `
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: large }
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: large } }
  template:
    metadata: { labels: { app: large } }
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: large } } }
      containers:
        - { name: pause, image: "pause:1", resources: { requests: { cpu: "1000" } } }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 20Gi } } }`;

const onMachine = (command: string): string =>
  spawnSync('bash', ['-c', command], { encoding: 'utf8' }).stdout;

counterpart('a Kubernetes node', [MICROMAMBA, GCC], () => {
  let node: KubernetesNode;
  let sysctls: string;

  beforeAll(async () => {
    sysctls = onMachine(SYSCTLS);
    node = await KubernetesNode.start();
  });
  afterAll(() => node?.[Symbol.asyncDispose]());

  test('runs three pods that each ask for a large node of their own and a volume', async () => {
    await node.sh(`kubectl apply --filename - <<<'${LARGE_PODS}'`);
    expect(await node.sh('kubectl rollout status statefulset/large')).toContain('3 new pods');
  });

  test('has routes only to its pods and Services', async () => {
    expect(await node.sh(`ip route | cut -d ' ' -f 1`)).toBe('10.96.0.0/24\n10.244.0.0/24');
  });

  test('leaves no files, processes, mounts, cgroups or changed sysctls, even with pods running', async () => {
    await node[Symbol.asyncDispose]();
    const traces = 'cat /proc/[0-9]*/{cgroup,cmdline} /proc/self/mountinfo; find /sys/fs/cgroup -type d';
    expect(existsSync(node.directory)).toBe(false);
    expect(onMachine(traces)).not.toContain(basename(node.directory));
    expect(sysctls).toContain('vm/overcommit_memory:');
    expect(onMachine(SYSCTLS)).toBe(sysctls);
  });
});
