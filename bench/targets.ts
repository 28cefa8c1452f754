/** One measured value. Measure names must stay stable, because runs are compared by name. */
export interface Row {
  readonly measure: string;
  readonly value: number;
  readonly unit: string;
}

export interface Target {
  readonly measure: string;
  readonly relation: 'at least' | 'at most';
  readonly bound: number;
  /** A measure of CPU utilisation. The target does not apply if the CPUs were saturated. */
  readonly cpuUse?: string;
}

/** Targets are ratios wherever a baseline exists, so that they apply on slow and fast machines alike. */
export const TARGETS: readonly Target[] = [
  { measure: 'network_es256_vs_direct', relation: 'at least', bound: 0.9 },
  { measure: 'network_a256gcm_vs_direct', relation: 'at least', bound: 0.8 },
  { measure: 'network_a256gcm_vs_encrypt_only', relation: 'at least', bound: 0.47 },
  {
    measure: 'network_two_tokens_vs_one',
    relation: 'at least',
    bound: 1.8,
    cpuUse: 'network_two_tokens_cpu_use',
  },
  { measure: 'network_2ms_vs_softhsm', relation: 'at least', bound: 0.7 },
  { measure: 'pss_total_mib_settled', relation: 'at most', bound: 330 },
  { measure: 'estate_start_3000_vs_30', relation: 'at most', bound: 1.5 },
  { measure: 'estate_worker_restart_3000_vs_30', relation: 'at most', bound: 1.5 },
  { measure: 'estate_calls_per_test', relation: 'at most', bound: 16 },
  { measure: 'estate_rotating_vs_undisturbed', relation: 'at least', bound: 0.75 },
  { measure: 'estate_testing_vs_undisturbed', relation: 'at least', bound: 0.75 },
  { measure: 'estate_new_key_cpu_3000_vs_300', relation: 'at most', bound: 3 },
  { measure: 'estate_transit_cpu_3000_vs_300', relation: 'at most', bound: 1.3 },
  { measure: 'key_review_cpu_vs_check', relation: 'at most', bound: 2 },
  { measure: 'policy_diff_cpu_3000_vs_300', relation: 'at most', bound: 12 },
  { measure: 'snapshot_policy_3000_vs_30', relation: 'at most', bound: 1.5 },
  { measure: 'es256_digest_cpu_vs_message', relation: 'at most', bound: 1.1 },
  { measure: 'es256_digest_vs_message', relation: 'at least', bound: 0.7 },
  { measure: 'es384_digest_vs_message', relation: 'at least', bound: 0.7 },
  { measure: 'sdk_burst_vs_paced', relation: 'at least', bound: 0.9 },
  { measure: 'sdk_seal_vs_encrypt', relation: 'at least', bound: 25 },
  { measure: 'go_sign_vs_unary', relation: 'at least', bound: 1.3 },
  { measure: 'agent_pkcs11_vs_sdk', relation: 'at least', bound: 0.7 },
  { measure: 'agent_pss_mib', relation: 'at most', bound: 90 },
  { measure: 'module_swap_gap_ms', relation: 'at most', bound: 100 },
  { measure: 'failover_gap_ms_crash', relation: 'at most', bound: 500 },
  { measure: 'failover_gap_ms_hang_over_limit', relation: 'at most', bound: 500 },
  { measure: 'fair_share_b', relation: 'at least', bound: 0.9 },
  { measure: 'fair_p99_b_vs_alone', relation: 'at most', bound: 3 },
  { measure: 'flood_quiet_vs_alone', relation: 'at least', bound: 0.5 },
  { measure: 'overload_results_vs_capacity', relation: 'at least', bound: 0.9 },
  { measure: 'overload_retried_results_vs_capacity', relation: 'at least', bound: 0.9 },
  { measure: 'slow_token_use', relation: 'at least', bound: 0.97 },
  { measure: 'grant_rps_vs_no_quorum', relation: 'at least', bound: 0.8 },
  { measure: 'proof_cost_per_verify', relation: 'at most', bound: 1.8 },
  { measure: 'proof_forged_accepted', relation: 'at most', bound: 0 },
  { measure: 'hardware_rule_cpu_vs_jwt', relation: 'at most', bound: 1.05 },
  { measure: 'detection_cost', relation: 'at most', bound: 1.03 },
  { measure: 'anomaly_found', relation: 'at least', bound: 0.95 },
  { measure: 'anomaly_hard_delay_s_max', relation: 'at most', bound: 60 },
  { measure: 'anomaly_false_alerts', relation: 'at most', bound: 1 },
  { measure: 'anomaly_canary_alerted', relation: 'at least', bound: 1 },
  { measure: 'anomaly_volume_alerted', relation: 'at least', bound: 0.8 },
  { measure: 'anomaly_heap_100k_vs_50k', relation: 'at most', bound: 1.1 },
  { measure: 'trace_cost', relation: 'at most', bound: 1.05 },
  { measure: 'trace_cost_off', relation: 'at most', bound: 1.005 },
  { measure: 'approve_to_release_ms_p50', relation: 'at most', bound: 50 },
  { measure: 'jwks_rps_vs_bare', relation: 'at least', bound: 0.9 },
  { measure: 'upgrade_gap_ms', relation: 'at most', bound: 100 },
  { measure: 'container_start_vs_bare', relation: 'at most', bound: 1.3 },
  { measure: 'config_reload_failed', relation: 'at most', bound: 0 },
  { measure: 'rotate_all_failed', relation: 'at most', bound: 0 },
  { measure: 'rotate_all_p999_vs_plain', relation: 'at most', bound: 3 },
  { measure: 'watch_to_sdk_round_trips', relation: 'at most', bound: 3 },
  { measure: 'handshake_vs_plain_mtls', relation: 'at least', bound: 0.8 },
  { measure: 'reconnect_cpu_2000_vs_200', relation: 'at most', bound: 1.5 },
  { measure: 'monitor_vs_parse', relation: 'at least', bound: 0.5 },
  { measure: 'jwt_exchange_vs_jose', relation: 'at least', bound: 0.5 },
  { measure: 'identities_rss_50k_vs_25k', relation: 'at most', bound: 1.1 },
  { measure: 'index_vs_parse', relation: 'at least', bound: 0.5 },
  { measure: 'index_share_of_signing', relation: 'at most', bound: 0.05 },
  { measure: 'query_first_page_vs_1m', relation: 'at most', bound: 2 },
  { measure: 'rollups_3m_vs_scan', relation: 'at most', bound: 0.2 },
  { measure: 'rollups_3m_vs_300k', relation: 'at most', bound: 2 },
  { measure: 'audit_append_vs_plain', relation: 'at least', bound: 0.7 },
  { measure: 'audit_rss_10m_vs_2m', relation: 'at most', bound: 1.1 },
  { measure: 'start_s_10m_clean', relation: 'at most', bound: 2 },
  { measure: 'start_s_10m_killed', relation: 'at most', bound: 10 },
  { measure: 'audit_bytes_per_signature', relation: 'at most', bound: 300 },
  { measure: 'audit_storage_cost', relation: 'at most', bound: 1.05 },
  { measure: 'pss_total_mib_after_1m_ops', relation: 'at most', bound: 330 },
  { measure: 'pss_growth_mib_per_100k_ops', relation: 'at most', bound: 2 },
  { measure: 'impact_s_10m', relation: 'at most', bound: 5 },
  { measure: 'refusal_median_ratio', relation: 'at most', bound: 1.05 },
  { measure: 'decision_us_p50_1k_rules', relation: 'at most', bound: 10 },
  { measure: 'decision_10k_vs_10_rules', relation: 'at most', bound: 2 },
  { measure: 'load_10k_rules_longest_stop_ms', relation: 'at most', bound: 20 },
  { measure: 'bundle_verify_s_1m', relation: 'at most', bound: 60 },
  { measure: 'simulate_1m_s', relation: 'at most', bound: 60 },
  { measure: 'cpu_per_op_3_vs_1', relation: 'at most', bound: 1.15 },
  { measure: 'freeze_everywhere_ms', relation: 'at most', bound: 1000 },
  { measure: 'shared_limit_error', relation: 'at most', bound: 0 },
  { measure: 'guard_pg_vs_pgbench', relation: 'at most', bound: 2 },
  { measure: 'es256_stream64_cpu_vs_baseline', relation: 'at most', bound: 1.03 },
];

const SATURATED_CPU_USE = 0.9;

export type Verdict = 'met' | 'missed' | 'limited by the CPU' | 'not measured';

export function judge(
  target: Target,
  rows: readonly Row[],
): { readonly verdict: Verdict; readonly value: number } {
  const value = rows.find(({ measure }) => measure === target.measure)?.value ?? Number.NaN;
  if (Number.isNaN(value)) return { verdict: 'not measured', value };
  const isMet = target.relation === 'at least' ? value >= target.bound : value <= target.bound;
  if (isMet) return { verdict: 'met', value };
  const isSaturated = rows.some((row) => row.measure === target.cpuUse && row.value >= SATURATED_CPU_USE);
  return { verdict: isSaturated ? 'limited by the CPU' : 'missed', value };
}
