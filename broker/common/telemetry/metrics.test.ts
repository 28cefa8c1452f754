// @module-tag isolated

import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { sources } from '../../../test/fakes/monitoring/metric-sources.ts';
import { alarm } from '../alarms/alarm.ts';
import { SUSPECTS, withCauses } from '../alarms/causes.ts';
import { Metrics } from './metrics.ts';
import { startMetricsFile } from './metrics-file.ts';

const HOUR_MS = 3_600_000;

let directory: string;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-metrics-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

describe('Metrics', () => {
  it("counts only causes, each ID at its effects' worst severity, until they end", async () => {
    const raise = (id, facts) => alarm(id, { summary: id, remedy: [{ untilMs: 1 }], ...facts });
    let alarms = withCauses([
      raise('token-down', { about: ['a'] }),
      raise('token-down', { about: ['b'] }),
      raise('key-unusable', { follows: ['a', 'b'].map(SUSPECTS.tokenOut) }),
      raise('cluster-member-silent', { about: ['example.org/b'], member: 'example.org/b' }),
    ]);
    const metrics = new Metrics({ ...sources, alarms: async () => alarms });
    const raised = async () => {
      await metrics.collect();
      return (await metrics.text()).split('\n').filter((line) => /^lastmile_alarm.* [1-9]/.test(line));
    };
    expect((await raised()).sort()).toEqual([
      'lastmile_alarm_causes{id="cluster-member-silent",severity="warning",member="example.org/b"} 1',
      'lastmile_alarm_causes{id="token-down",severity="critical"} 2',
      'lastmile_alarms{id="cluster-member-silent",severity="warning"} 1',
      'lastmile_alarms{id="key-unusable",severity="critical"} 1',
      'lastmile_alarms{id="token-down",severity="warning"} 2',
    ]);
    alarms = [];
    expect(await raised()).toEqual([]);
  });

  it.each([false, true])('exports a cold start unless it took over (%s)', async (isSuccessor) => {
    const metrics = new Metrics({ ...sources, isSuccessor });
    await metrics.collect();
    expect(/^lastmile_cold_start_time_seconds \d+$/m.test(await metrics.text())).toBe(!isSuccessor);
  });

  it('exports each metric in the Prometheus text format', async () => {
    const metrics = new Metrics(sources);
    await metrics.collect();
    metrics.took('KeyUse.Sign', 3);
    const values = new Map(
      (await metrics.text())
        .split('\n')
        .filter((line) => line !== '' && !line.startsWith('#'))
        .map((line): [string, number] => [
          line.slice(0, line.lastIndexOf(' ')),
          Number(line.slice(line.lastIndexOf(' ') + 1)),
        ]),
    );
    expect(Object.fromEntries(values)).toMatchObject({
      'lastmile_requests_total{method="KeyUse.Sign",outcome="OK"}': 2,
      'lastmile_requests_total{method="KeyUse.Sign",outcome="POLICY_DENIED"}': 1,
      'lastmile_handshakes_refused_total{reason="no-certificate"}': 3,
      'lastmile_alarms{id="token-not-hardware",severity="warning"}': 2,
      'lastmile_alarms{id="log-unwritable",severity="critical"}': 0,
      lastmile_keys_unusable: 1,
      lastmile_keys_short: 4,
      'lastmile_anomaly_findings{signal="canary"}': 2,
      lastmile_anomaly_stalled: 0,
      lastmile_reconciliation_findings: 1,
      lastmile_reconciliation_problems: 0,
      'lastmile_token_restarts_total{token="a"}': 1,
      'lastmile_token_errors_total{token="a",error="CKR_DEVICE_ERROR"}': 4,
      'lastmile_token_state{token="a",state="ready"}': 1,
      'lastmile_token_operations{token="a"}': 2,
      'lastmile_token_sessions{token="a"}': 8,
      'lastmile_token_service_seconds{token="a"}': 0.0005,
      'lastmile_token_marks{token="a",operation="encrypt A256GCM"}': 2,
      lastmile_log_entries: 40,
      lastmile_log_signed: 38,
      lastmile_log_subjects: 3,
      lastmile_log_committed: 30,
      lastmile_log_witnessed: 3,
      'lastmile_witness_problem{witness="w"}': 1,
      lastmile_log_writable: 1,
      lastmile_log_pruned: 0,
      lastmile_log_retention_stuck: 0,
      lastmile_serving: 1,
      lastmile_cluster_in_touch: 0,
      'lastmile_cluster_peer_clock_ahead_seconds{peer="b"}': -90,
      lastmile_budgets_low: 2,
      lastmile_key_pools_low: 1,
      lastmile_queue_waiting: 7,
      'lastmile_gateway_restarts_total{gateway="gateway-1"}': 2,
      'lastmile_approvals_open{state="pending"}': 3,
      'lastmile_approvals_open{state="approved"}': 1,
      lastmile_approvals_pending_age_seconds: 90,
      lastmile_operational_log_dropped_lines_total: 7,
      lastmile_courier_queued: 6,
      lastmile_courier_lost_total: 1,
      'lastmile_certificate_expiry_timestamp_seconds{source="broker.certificate"}': 4600,
      'lastmile_certificate_lifetime_seconds{source="broker.certificate"}': 3600,
      'lastmile_issuer_remaining_ratio{source="certificateProfiles[web].issuer"}': 0.5,
      lastmile_backup_timestamp_seconds: 7,
      'lastmile_disk_free_bytes{directory="log"}': 10,
      'lastmile_disk_size_bytes{directory="log"}': 100,
      'lastmile_file_not_in_force{file="policy"}': 1,
      'lastmile_file_not_in_force{file="configuration"}': 0,
      'lastmile_rotations{state="stopped"}': 1,
      'lastmile_sink_ok{sink="s"}': 0,
      'lastmile_request_duration_seconds_count{method="KeyUse.Sign"}': 1,
    });
  });

  it("exports the service name and each token's current state, and stops exporting the state of a removed token", async () => {
    const [token] = [...sources.tokens()];
    let tokens = [{ ...token!, state: 'down' }];
    const metrics = new Metrics({ ...sources, tokens: () => tokens });
    const told = async () =>
      (await metrics.text()).match(/(?<=^lastmile_token_state\{.*state=")\w+(?=".* 1$)/gm);
    expect(await told()).toEqual(['down']);
    expect(await told()).toEqual(['down']);
    tokens = [{ ...token!, state: 'ready' }];
    expect(await told()).toEqual(['ready']);
    tokens = [];
    expect(await told()).toBeNull();
    expect(await metrics.text()).toContain('service_name="lastmile"');
  });

  it('still reports metrics when OTEL_SDK_DISABLED is set, and leaves that variable unchanged', async () => {
    vi.stubEnv('OTEL_SDK_DISABLED', 'true');
    onTestFinished(() => void vi.unstubAllEnvs());
    expect(await new Metrics(sources).text()).toContain('lastmile_serving 1');
    expect(process.env['OTEL_SDK_DISABLED']).toBe('true');
  });

  it('returns complete output to concurrent scrapes', async () => {
    const metrics = new Metrics(sources);
    const [first, ...others] = await Promise.all([metrics.text(), metrics.text(), metrics.text()]);
    expect(first).toContain('lastmile_serving 1');
    expect(others).toEqual([first, first]);
  });
});

describe('the metrics file', () => {
  it('does not follow planted symlinks and is world-readable regardless of the umask', async () => {
    const file = join(directory, 'lastmile.prom');
    const victim = join(directory, 'victim');
    writeFileSync(victim, 'untouched');
    symlinkSync(victim, `${file}.new`);
    symlinkSync(victim, file);
    const umask = process.umask(0o077);
    const failures: unknown[] = [];
    const metrics = await startMetricsFile({
      file,
      intervalMs: HOUR_MS,
      metrics: new Metrics(sources),
      onFailure: (error) => failures.push(error),
    });
    await metrics.close();
    process.umask(umask);
    expect(failures).toEqual([]);
    expect(readFileSync(victim, 'utf8')).toBe('untouched');
    expect(readFileSync(file, 'utf8')).toContain('lastmile_serving');
    expect(statSync(file).mode & 0o777).toBe(0o644);
    expect(readdirSync(directory).sort()).toEqual(['lastmile.prom', 'lastmile.prom.new', 'victim']);
  });

  it('reports write failures without throwing', async () => {
    const failures: unknown[] = [];
    const metrics = await startMetricsFile({
      file: join(directory, 'missing', 'lastmile.prom'),
      intervalMs: HOUR_MS,
      metrics: new Metrics(sources),
      onFailure: (error) => failures.push(error),
    });
    await metrics.close();
    expect(failures).toMatchObject([{ code: 'ENOENT' }, { code: 'ENOENT' }]);
  });

  it.each(['# HELP node_load1 1m load average.\n', 'the only copy\n'])(
    "does not overwrite an existing file that holds something other than Lastmile's metrics: %j",
    async (theirs) => {
      const file = join(directory, 'lastmile.prom');
      writeFileSync(file, theirs);
      const failures: unknown[] = [];
      const onFailure = (error: unknown): void => void failures.push(error);
      const options = { file, intervalMs: HOUR_MS, metrics: new Metrics(sources), onFailure };
      await (await startMetricsFile(options)).close();
      expect(readFileSync(file, 'utf8')).toBe(theirs);
      expect(String(failures.at(-1))).toContain('was left unchanged');

      failures.length = 0;
      writeFileSync(file, '');
      for (let restart = 0; restart < 2; restart++) await (await startMetricsFile(options)).close();
      expect(failures).toEqual([]);
      expect(readFileSync(file, 'utf8')).toContain('lastmile_serving');
      expect(readdirSync(directory)).toEqual(['lastmile.prom']);
    },
  );
});
