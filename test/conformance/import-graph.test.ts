import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { EGRESS_CODE, GATEWAY_CODE, WORKER_CODE } from '../../hsm-adapters/processes/role-code.ts';
import { violation } from './import-graph.ts';
import { type Arrow, arrowsOf, productFiles, readArrows } from './source-files.ts';

const root = fileURLToPath(new URL('../../', import.meta.url));

function wrong(arrows: readonly Arrow[]): readonly string[] {
  return arrows.flatMap((arrow) => {
    const why = violation(arrow);
    return why === undefined ? [] : [`${arrow.from} → ${arrow.to}: ${why}`];
  });
}

/** Returns the repository files that a program loads at run time, which excludes type-only imports. */
function loadedBy(program: string): readonly string[] {
  const loaded = new Set([program]);
  for (const path of loaded) {
    const source = readFileSync(join(root, path), 'utf8').replace(/^(import|export) type [^;]*;$/gm, '');
    for (const { to } of arrowsOf(path, source)) if (to.endsWith('.ts')) loaded.add(to);
  }
  return [...loaded];
}

describe('the import graph', () => {
  const arrows = readArrows(root);

  test('the import scan finds both local and package imports', () => {
    expect(arrows.length).toBeGreaterThan(50);
    expect(arrows).toContainEqual({ from: 'broker/identity/identity.ts', to: 'policy/names/spiffe-id.ts' });
    expect(arrows).toContainEqual({ from: 'broker/proto/codec.ts', to: 'protobufjs' });
  });

  test('has no import that breaks the layering rules', () => {
    expect(wrong(arrows)).toEqual([]);
  });

  test('only start-process.ts, which leaks no file descriptors, and listed exceptions import node:child_process', () => {
    const starters = arrows.filter(
      ({ from, to }) => to === 'node:child_process' && /^(broker|hsm-adapters)\//.test(from),
    );
    expect(starters.map(({ from }) => from).sort()).toEqual([
      // The egress process was itself started that way, and may not inspect its descriptors.
      'broker/api/egress/child/hook.ts',
      // Runs in the approver's own terminal and environment.
      'broker/cli/commands/approvals/approver-signature.ts',
      // The collector, a service of its own, runs yubihsm-shell. A broker never does.
      'broker/cli/commands/audit/reconcile/yubihsm/shell.ts',
      // Runs in the auditor's own terminal and environment.
      'broker/cli/commands/audit/review/linters.ts',
      // Runs as a workload, to verify the result with openssl.
      'broker/cli/commands/demo/demo-client.ts',
      // `init --user` runs getent.
      'broker/cli/commands/init/shared-user.ts',
      // Opens the user's browser.
      'broker/cli/commands/login/provider.ts',
      // A command runs cp on two of the user's own files.
      'broker/cli/input/file-attributes.ts',
      // The agent runs chgrp and the user's command, in the workload's own environment.
      'broker/client/agent/core/sockets.ts',
      'broker/client/agent/pkcs11/current-files.ts',
      'broker/client/agent/run-services.ts',
      // The SDK runs the user's evidence command and tpm2-tools, likewise. A broker runs them for `broker.evidence`,
      // after the start of its first child has closed the inherited descriptors.
      'broker/client/identity/command.ts',
      'broker/client/identity/tpm2-tools.ts',
      // Runs git for `lastmile version`, never in a broker.
      'broker/common/telemetry/version.ts',
      // Root's commands run test(1) as the broker's user. A broker never does.
      'broker/server/config/service-user.ts',
      // A type-only import.
      'hsm-adapters/processes/child-process.ts',
      'hsm-adapters/processes/start-process.ts',
    ]);
  });

  // test/integration/isolation/role-code.test.ts checks both directions at run time, including packages.
  test.each([
    ['broker/api/gateway/child/gateway.ts', GATEWAY_CODE],
    ['broker/api/egress/child/egress.ts', EGRESS_CODE],
    ['hsm-adapters/pkcs11/worker/worker.ts', WORKER_CODE],
  ])('%s imports only files that its process sandbox may read', (program, { own }) => {
    const isGranted = (path: string) =>
      own.some((granted) => (granted.endsWith('/') ? path.startsWith(granted) : path === `${granted}.ts`));
    expect(loadedBy(program).filter((path) => !isGranted(path))).toEqual([]);
  });

  test('broker/evidence/ does not reach the terminal or the command line through a global', () => {
    const global = /\bprocess\.(std(in|out|err)|argv|env|exit)|\bconsole\.\w+\(/;
    const users = productFiles(root)
      .filter((path) => path.startsWith('broker/evidence/'))
      .filter((path) => global.test(readFileSync(join(root, path), 'utf8')));
    expect(users).toEqual([]);
  });

  test('every local import includes the file extension, so that the source runs without a build', () => {
    const local = arrows.filter(({ to }) => /^(broker|policy|hsm-adapters)\//.test(to));
    expect(local.filter(({ to }) => !/\.(ts|json)$/.test(to))).toEqual([]);
  });
});

describe('the import check', () => {
  test.each([
    ['broker/base/decode.ts', 'node:fs'],
    ['broker/base/decode.ts', 'broker/proto/reasons.ts'],
    ['policy/rule/windows.ts', 'broker/proto/reasons.ts'],
    ['hsm-adapters/adapter.ts', 'broker/proto/reasons.ts'],
    ['broker/console/page.ts', 'broker/cli/shared/failure.ts'],
    ['broker/base/decode.ts', 'policy/names/duration.ts'],
    ['hsm-adapters/adapter.ts', 'broker/common/text/pem.ts'],
    ['policy/rule/windows.ts', 'node:fs'],
    ['policy/rule/windows.ts', 'zod'],
    ['policy/rule/windows.ts', 'broker/common/errors/failure.ts'],
    ['hsm-adapters/supervisor/token-supervisor.ts', 'hsm-adapters/pkcs11/cryptoki/cryptoki.ts'],
    ['hsm-adapters/supervisor/token-supervisor.ts', 'pkcs11js'],
    ['hsm-adapters/pkcs11/sessions/session-pool.ts', 'pkcs11js'],
    ['hsm-adapters/processes/frame-channel.ts', 'broker/common/telemetry/log.ts'],
    ['hsm-adapters/processes/frame-channel.ts', 'policy/decision.ts'],
    ['broker/audit/tlog/proof.ts', 'node:fs'],
    ['broker/audit/tlog/proof.ts', 'broker/audit/entry/entry.ts'],
    ['broker/identity/x509/x509-svid.ts', 'broker/common/errors/failure.ts'],
    ['broker/identity/x509/x509-svid.ts', '@peculiar/x509'],
    ['broker/keyuse/steps.ts', '@grpc/grpc-js'],
    ['broker/keyuse/steps.ts', 'hsm-adapters/pkcs11/cryptoki/ckr.ts'],
    ['broker/keyuse/steps.ts', 'broker/api/wire/router.ts'],
    ['broker/api/control/token-service.ts', 'broker/approvals/request/approval-requirement.ts'],
    ['broker/api/control/token-service.ts', 'broker/approvals/approval-service.ts'],
    ['broker/server/policy/policy-holder.ts', 'broker/server/policy/proposal.ts'],
    ['broker/keyuse/operations/signing.ts', 'broker/keyuse/steps/attempt.ts'],
    ['broker/keyuse/operations/signing.ts', 'broker/keys/tokens/token-pool.ts'],
    ['broker/keys/key-state.ts', 'broker/identity/caller.ts'],
    ['broker/keys/key-catalog.ts', 'broker/state/encodings/state-mark.ts'],
    ['broker/api/gateway/child/gateway.ts', 'broker/common/errors/failure.ts'],
    ['broker/api/gateway/child/gateway.ts', 'broker/api/gateway/parent/gateway-process.ts'],
    ['broker/api/gateway/parent/gateway-process.ts', 'broker/api/gateway/child/listener.ts'],
    ['broker/server/wiring/gateways.ts', 'broker/api/gateway/child/listener.ts'],
    ['broker/api/egress/child/egress.ts', 'broker/common/fs/replace-file.ts'],
    ['broker/cli/commands/status/status.ts', 'broker/server/config/config.ts'],
    ['broker/server/wiring/reload.ts', 'broker/common/config/setting.ts'],
    ['broker/server/wiring/reload.ts', 'broker/server/config/schema.ts'],
    ['broker/evidence/reports/posture/drift.ts', 'broker/common/config/security-rules.ts'],
    ['broker/evidence/reports/posture/drift.ts', 'broker/server/config/setting-tree.ts'],
    ['broker/evidence/reports/incident.ts', 'broker/cli/shared/layout.ts'],
    ['broker/evidence/reports/incident.ts', 'commander'],
    ['broker/evidence/reports/incident.ts', 'node:tty'],
    ['broker/server/serve.ts', 'broker/evidence/reports/incident.ts'],
    ['broker/cli/commands/serve.ts', 'broker/main.ts'],
    ['broker/main.ts', 'hsm-adapters/pkcs11/cryptoki/cryptoki.ts'],
    ['broker/console/routes.ts', 'broker/cli/commands/audit/find.ts'],
    ['broker/cli/shared/output.ts', 'broker/cli/commands/sign.ts'],
    ['broker/unheard-of/file.ts', 'node:fs'],
    ['broker/cli/commands/status/status.ts', 'left-pad'],
  ])('forbids %s to import %s', (from, to) => {
    expect(violation({ from, to })).toBeTypeOf('string');
  });

  test.each([
    ['hsm-adapters/pkcs11/cryptoki/cryptoki.ts', 'pkcs11js'],
    ['broker/keyuse/steps.ts', 'hsm-adapters/adapter.ts'],
    ['broker/api/gateway/child/gateway.ts', 'hsm-adapters/processes/child-side.ts'],
    ['broker/cli/commands/audit/audit.ts', 'broker/audit/tlog/verify/verify-log.ts'],
    ['broker/cli/commands/init/production-configuration.ts', 'broker/server/dev/instance.ts'],
    ['policy/schema/schema.ts', 'zod'],
  ])('allows %s to import %s', (from, to) => {
    expect(violation({ from, to })).toBeUndefined();
  });

  test('recognises every import syntax', () => {
    const source = [
      "import { a } from './a.ts';",
      "import type { B } from './b.ts';",
      "import {\n  c,\n  type D,\n} from './c.ts';",
      "import './d.ts';",
      "export { e } from './e.ts';",
      "export * from './f.ts';",
      "const g = await import('./g.ts');",
      "function h(x: import('./h.ts').H): void {}",
      "const i = createRequire(import.meta.url)('x');\nconst j = require('./j.cjs');",
      "const worker = new URL('./not-an-import.ts', import.meta.url);",
      "// import { k } from './commented.ts';",
      "/**\n * import { l } from './documented.ts';\n */",
    ].join('\n');
    expect(arrowsOf('policy/x.ts', source).map((arrow) => arrow.to)).toEqual(
      ['a.ts', 'b.ts', 'c.ts', 'd.ts', 'e.ts', 'f.ts', 'g.ts', 'h.ts', 'j.cjs'].map(
        (name) => `policy/${name}`,
      ),
    );
  });

  test('rejects a computed import target', () => {
    expect(() => arrowsOf('policy/x.ts', 'const m = await import(name);')).toThrow(/computed/);
  });
});
