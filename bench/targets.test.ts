import { describe, expect, test } from 'vitest';
import type { Sample } from './closed-loop.ts';
import { rowsOf } from './report.ts';
import { HEADLINE_SCENARIOS, SCENARIOS } from './scenarios.ts';
import { judge, TARGETS } from './targets.ts';

/** Gives each scenario a distinct speed, to detect a ratio of the wrong pair. */
function everything(rounds: number): Map<string, Sample[]> {
  return new Map(
    SCENARIOS.map(({ name }, index) => [
      name,
      Array.from({ length: rounds }, () => ({
        operations: 1000 + index,
        seconds: 1,
        latenciesMs: Float64Array.of(1 + index),
        failures: {},
        cpuUsPerOperation: { broker: 7, 'token-worker': 8, load: 100 },
        threadUsPerOperation: { 'broker main': 7 },
        switchesPerOperation: { 'broker main': 2, 'broker files': 1.5 },
        moduleUsPerOperation: 5,
        verifyUs: 4,
      })),
    ]),
  );
}

/** Measured apart from the scenarios. */
const APART = [
  'network_es256_vs_direct',
  'network_a256gcm_vs_direct',
  'network_a256gcm_vs_encrypt_only',
  'network_two_tokens_vs_one',
  'network_2ms_vs_softhsm',
  'pss_total_mib_settled',
  'estate_start_3000_vs_30',
  'estate_worker_restart_3000_vs_30',
  'estate_calls_per_test',
  'estate_rotating_vs_undisturbed',
  'estate_testing_vs_undisturbed',
  'estate_new_key_cpu_3000_vs_300',
  'estate_transit_cpu_3000_vs_300',
  'key_review_cpu_vs_check',
  'policy_diff_cpu_3000_vs_300',
  'snapshot_policy_3000_vs_30',
  'sdk_burst_vs_paced',
  'sdk_seal_vs_encrypt',
  'go_sign_vs_unary',
  'agent_pkcs11_vs_sdk',
  'agent_pss_mib',
  'module_swap_gap_ms',
  'failover_gap_ms_crash',
  'failover_gap_ms_hang_over_limit',
  'fair_share_b',
  'fair_p99_b_vs_alone',
  'flood_quiet_vs_alone',
  'overload_results_vs_capacity',
  'overload_retried_results_vs_capacity',
  'slow_token_use',
  'grant_rps_vs_no_quorum',
  'proof_cost_per_verify',
  'proof_forged_accepted',
  'hardware_rule_cpu_vs_jwt',
  'detection_cost',
  'anomaly_found',
  'anomaly_hard_delay_s_max',
  'anomaly_false_alerts',
  'anomaly_canary_alerted',
  'anomaly_volume_alerted',
  'anomaly_heap_100k_vs_50k',
  'trace_cost',
  'trace_cost_off',
  'approve_to_release_ms_p50',
  'jwks_rps_vs_bare',
  'upgrade_gap_ms',
  'container_start_vs_bare',
  'config_reload_failed',
  'rotate_all_failed',
  'rotate_all_p999_vs_plain',
  'watch_to_sdk_round_trips',
  'handshake_vs_plain_mtls',
  'reconnect_cpu_2000_vs_200',
  'monitor_vs_parse',
  'jwt_exchange_vs_jose',
  'identities_rss_50k_vs_25k',
  'index_vs_parse',
  'index_share_of_signing',
  'query_first_page_vs_1m',
  'rollups_3m_vs_scan',
  'rollups_3m_vs_300k',
  'audit_append_vs_plain',
  'audit_rss_10m_vs_2m',
  'start_s_10m_clean',
  'start_s_10m_killed',
  'audit_bytes_per_signature',
  'audit_storage_cost',
  'pss_total_mib_after_1m_ops',
  'pss_growth_mib_per_100k_ops',
  'impact_s_10m',
  'refusal_median_ratio',
  'decision_us_p50_1k_rules',
  'decision_10k_vs_10_rules',
  'load_10k_rules_longest_stop_ms',
  'bundle_verify_s_1m',
  'simulate_1m_s',
  'cpu_per_op_3_vs_1',
  'freeze_everywhere_ms',
  'shared_limit_error',
  'guard_pg_vs_pgbench',
  'es256_stream64_cpu_vs_baseline',
];

describe('targets', () => {
  test('every performance target names a metric that the scenarios report or that is measured separately', () => {
    const measures = rowsOf(everything(3)).map(({ measure }) => measure);
    const missing = TARGETS.map(({ measure }) => measure).filter((measure) => !measures.includes(measure));
    expect(missing).toEqual(APART);
    expect(new Set(measures).size).toBe(measures.length);
  });

  test('computes each performance ratio, such as signing throughput to echo throughput, from the correct benchmark scenarios', () => {
    const samples = everything(1);
    const rows = rowsOf(samples);
    const value = (measure: string) => rows.find((row) => row.measure === measure)?.value;
    const speed = (name: string) => samples.get(name)![0]!.operations;
    expect(value('es256_unary64_vs_echo')).toBe(speed('es256_unary64') / speed('echo_unary64'));
    expect(value('rs256_stream64_vs_raw')).toBe(speed('rs256_stream64') / speed('raw_rs256_two_processes'));
    expect(value('es256_stream256_cpu_us_per_op_token_worker')).toBe(8);
    expect(value('own_per_verify_stream256')).toBe((7 + 8 - 5 - 4) / 4);
    expect(value('switches_per_op_at_1')).toBe(3.5);
    const p50 = (name: string) => samples.get(name)![0]!.latenciesMs[0]!;
    expect(value('es256_added_p50_ms_at_1')).toBe(
      p50('es256_unary1') - p50('echo_unary1') - p50('raw_es256_alone'),
    );
  });

  test('the default benchmark reports the ratio of server CPU time for signing a digest to that for signing a message', () => {
    const samples = new Map([...everything(1)].filter(([name]) => HEADLINE_SCENARIOS.includes(name)));
    const cpuUsPerOperation = { broker: 22, 'token-worker': 8, load: 1 };
    Object.assign(samples.get('es256_digest_unary64')![0]!, { cpuUsPerOperation });
    expect(rowsOf(samples).find(({ measure }) => measure === 'es256_digest_cpu_vs_message')?.value).toBe(2);
  });

  test('compares throughput with the faster of two direct PKCS#11 runs, using one process or two', () => {
    const samples = everything(1);
    const fast = { ...samples.get('raw_rs256_one_process')![0]!, operations: 9000 };
    samples.set('raw_rs256_one_process', [fast]);
    const row = rowsOf(samples).find(({ measure }) => measure === 'worker_path_rs256_vs_raw');
    expect(row?.value).toBe(samples.get('worker_path_rs256')![0]!.operations / 9000);
  });

  test("the default scenarios produce all metrics of the broker's overhead on SoftHSM2", () => {
    const samples = new Map([...everything(1)].filter(([name]) => HEADLINE_SCENARIOS.includes(name)));
    expect(samples.size).toBe(HEADLINE_SCENARIOS.length);
    expect(rowsOf(samples).map(({ measure }) => measure)).toEqual(
      expect.arrayContaining([
        'own_per_verify_stream256',
        'own_per_verify_unary64',
        'switches_per_op_at_1',
        'es256_unary64_vs_echo',
        'es256_stream256_vs_raw',
        'rs256_unary64_vs_raw',
        'rs256_stream64_vs_raw',
        'es256_added_vs_echo_p50_at_1',
      ]),
    );
  });

  test('blames the CPU for a missed benchmark target only if the CPU metric linked to that target shows saturation', () => {
    const target = { measure: 'm', relation: 'at least', bound: 1.8 } as const;
    const rows = (cpu: number) => [
      { measure: 'm', value: 1.5, unit: 'ratio' },
      { measure: 'cpu', value: cpu, unit: 'ratio' },
    ];
    expect(judge({ ...target, cpuUse: 'cpu' }, rows(0.95)).verdict).toBe('limited by the CPU');
    expect(judge({ ...target, cpuUse: 'cpu' }, rows(0.6)).verdict).toBe('missed');
    expect(judge(target, rows(0.95)).verdict).toBe('missed');
  });

  test("reports a benchmark's performance target as met, missed or not measured", () => {
    const target = { measure: 'm', relation: 'at least', bound: 0.5 } as const;
    expect(judge(target, []).verdict).toBe('not measured');
    expect(judge(target, [{ measure: 'm', value: 0.5, unit: 'ratio' }]).verdict).toBe('met');
    expect(judge(target, [{ measure: 'm', value: 0.49, unit: 'ratio' }]).verdict).toBe('missed');
    expect(
      judge({ ...target, relation: 'at most' }, [{ measure: 'm', value: 0.51, unit: 'ratio' }]).verdict,
    ).toBe('missed');
  });
});
