// Builds deploy/kubernetes with kustomize, and checks the manifests without running them.

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { SvidIssuer } from '../../fakes/identity/svid-files.ts';
import { violations } from './json-schema.ts';
import { edited, kubectl, SHIPPED } from './kustomize.ts';
import type { Manifest } from './pod.ts';

const parent = mkdtempSync(join(tmpdir(), 'lastmile-kubernetes-'));
afterAll(() => rmSync(parent, { recursive: true }));

const built = (directory: string): readonly Manifest[] => kubectl(parent, ['kustomize', directory]);

describe.each([
  ['development', 'lastmile-development', 'lastmile:softhsm', 1],
  ['production', 'lastmile', 'registry.example.org/lastmile-hsm:0.10.0', 1],
  ['cluster', 'lastmile', 'registry.example.org/lastmile-hsm:0.10.0', 3],
])('the Kubernetes manifests built from the Kustomize overlay %s', (overlay, namespace, image, replicas) => {
  let manifests: readonly Manifest[];
  beforeAll(() => {
    manifests = built(join(SHIPPED, overlay));
  });
  const named = (kind: string, name = 'lastmile') =>
    manifests.find((each) => each.kind === kind && each.metadata.name === name);

  test('passes the API schemas, which reject a misspelt field and a wrong type', () => {
    const set = [named('StatefulSet')!];
    const wrong = [
      ...edited(set, 'readinessProbe', 'readynessProbe'),
      ...edited(set, /"replicas":\d/, '"replicas":"1"'),
    ];
    expect(violations('kubernetes.json', [...manifests, ...wrong])).toEqual([
      expect.stringContaining('readynessProbe'),
      expect.stringMatching(/^spec.replicas: /),
    ]);
  });

  test('uses one namespace, and every selector matches its pods', () => {
    expect(new Set(manifests.map(({ metadata }) => metadata.namespace))).toEqual(new Set([namespace]));
    const labels = { 'app.kubernetes.io/name': 'lastmile' };
    expect(named('StatefulSet')?.spec).toMatchObject({
      replicas,
      serviceName: 'lastmile-pods',
      template: { metadata: { labels } },
    });
    for (const name of ['lastmile', 'lastmile-pods'])
      expect(named('Service', name)?.spec).toMatchObject({ selector: labels });
    expect(named('PodDisruptionBudget')?.spec).toMatchObject({ selector: { matchLabels: labels } });
    expect(named('NetworkPolicy')?.spec).toMatchObject({
      podSelector: { matchLabels: labels },
      policyTypes: ['Ingress', 'Egress'],
      ingress: [{ ports: [{ port: 7443 }] }, { ports: [{ port: 9464 }] }],
    });
  });

  test('runs one image with a restricted security context in every container', () => {
    const { initContainers, containers } = named('StatefulSet')!.spec!.template!.spec;
    const securityContext = {
      allowPrivilegeEscalation: false,
      readOnlyRootFilesystem: true,
      capabilities: { drop: ['ALL'] },
    };
    for (const each of [...initContainers, ...containers])
      expect(each).toMatchObject({ image, securityContext });
  });
});

test('the production overlay matches the output of the guide’s command', async () => {
  await new Guide('docs/guides/install-kubernetes.md', { cwd: parent }).next('Use another CA');
  expect(built('lastmile-production')).toEqual(built(join(SHIPPED, 'production')));
});

test('a cluster with a certificate Secret passes the API schemas, needs no SPIRE and hides the other members’ keys', async () => {
  writeFileSync(join(parent, 'roots.pem'), (await SvidIssuer.create()).certificate);
  writeFileSync(join(parent, 'password'), 'secret');
  const { printed } = await new Guide('docs/guides/install-kubernetes.md', { cwd: parent }).run(
    `lastmile init --production --for kubernetes --directory three --administrator spiffe://example.org/human/alice --module /hsm.so --label a \
      --image hsm:1 --certificate-secret broker-svid --trust-bundle roots.pem --database db.example.org --database-password-file password`,
  );
  expect(printed).toContain('in the Secret lastmile/broker-svid');
  const manifests = built('three');
  const set = manifests.find(({ kind }) => kind === 'StatefulSet');
  const checked = manifests.filter(({ kind }) => kind !== 'Secret');
  expect(violations('kubernetes.json', checked)).toEqual([]);
  const { containers, volumes = [] } = set?.spec?.template?.spec ?? {};
  const mounted = containers?.[0].volumeMounts?.map(({ name }) => volumes.find((one) => one.name === name));
  expect(mounted?.flatMap((volume) => volume?.secret?.secretName ?? []).sort()).toEqual([
    'broker-svid',
    'lastmile-database',
    'lastmile-pins',
  ]);
  expect(volumes.filter(({ csi }) => csi !== undefined)).toEqual([]);
});

test('the overlay for OpenShift reaches its resolver, and its steps admit the SPIFFE CSI driver', async () => {
  const { printed } = await new Guide('docs/guides/install-kubernetes.md', { cwd: parent }).run(
    'lastmile init --production --for kubernetes --user auto --directory openshift --administrator spiffe://example.org/human/alice --module /hsm.so --label a --image hsm:1',
  );
  expect(printed).toContain(
    'kubectl label csidriver csi.spiffe.io security.openshift.io/csi-ephemeral-volume-profile=restricted',
  );
  const policies = built('openshift').filter(({ kind }) => kind === 'NetworkPolicy');
  expect(violations('kubernetes.json', policies)).toEqual([]);
  const resolver = {
    namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': 'openshift-dns' } },
    podSelector: { matchLabels: { 'dns.operator.openshift.io/daemonset-dns': 'default' } },
  };
  const ports = ['UDP', 'TCP'].map((protocol) => ({ protocol, port: 5353 }));
  expect(policies.find(({ metadata }) => metadata.name === 'lastmile')?.spec).toMatchObject({
    egress: expect.arrayContaining([{ to: [resolver], ports }]),
  });
});

test.each([
  ['needs', '--pin-file openshift.pin', true],
  ['does not need', '--certificate-secret svid --trust-bundle openshift.pem', false],
])('a complete overlay for OpenShift says if it %s the CSI driver’s label', async (_, options, isNeeded) => {
  writeFileSync(join(parent, 'openshift.pin'), '1234');
  writeFileSync(join(parent, 'openshift.pem'), (await SvidIssuer.create()).certificate);
  const { code, printed } = await new Guide('docs/guides/install-kubernetes.md', { cwd: parent }).run(
    `lastmile init --production --for kubernetes --user auto --directory label-${isNeeded} --administrator spiffe://example.org/human/alice --module /hsm.so --label a --image hsm:1 ${options}`,
  );
  expect([code, printed.includes('csi-ephemeral-volume-profile')]).toEqual([0, isNeeded]);
});

test('no kustomization owns a namespace or a claim, and a printed step creates the namespace', async () => {
  writeFileSync(join(parent, 'kept.pin'), '1234');
  const { printed } = await new Guide('docs/guides/install-kubernetes.md', { cwd: parent }).run(
    'lastmile init --production --for kubernetes --directory kept --administrator spiffe://example.org/human/alice --module /hsm.so --label a --image hsm:1 --pin-file kept.pin',
  );
  expect(printed).toMatch(/kubectl apply --filename \S*kept\/namespace.yaml\s+kubectl apply --kustomize/);
  expect(readFileSync(join(parent, 'kept/namespace.yaml'), 'utf8')).toContain('kind: Namespace');
  const overlays = ['kept', ...['development', 'production', 'cluster'].map((name) => join(SHIPPED, name))];
  const kinds = overlays.flatMap((overlay) => built(overlay)).map(({ kind }) => kind);
  expect(kinds).toContain('StatefulSet');
  expect(kinds).not.toContain('Namespace');
  expect(kinds).not.toContain('PersistentVolumeClaim');
});

test('the cluster manifests give three brokers the same settings but for the log name, separate nodes, and one eviction at a time', () => {
  const manifests = built(join(SHIPPED, 'cluster'));
  const ofKind = (wanted: string) => manifests.find(({ kind }) => kind === wanted)!;
  const files = ofKind('ConfigMap').data!;
  for (const n of [1, 2])
    expect(files[`lastmile-${n}.yaml`]).toBe(
      files['lastmile-0.yaml']!.replace(
        'origin: example.org/lastmile/0',
        `origin: example.org/lastmile/${n}`,
      ),
    );
  expect(ofKind('PodDisruptionBudget').spec).toMatchObject({ maxUnavailable: 1 });
  const apart = [{ topologyKey: 'kubernetes.io/hostname' }];
  expect(ofKind('StatefulSet').spec!.template!.spec).toMatchObject({
    affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: apart } },
  });
  expect(manifests.find(({ metadata }) => metadata.name === 'lastmile-egress')?.spec).toMatchObject({
    egress: [{ ports: [{ port: 1792 }] }, { ports: [{ port: 5432 }] }],
  });
});
