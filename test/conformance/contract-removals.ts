/**
 * What this version removes on purpose from the previous release's interface. Empty the list after each release.
 * contract-removals.test.ts checks it.
 */

export interface Removal {
  /** Items of `contract-releases/`, or lines of contract.txt. `*` stands for any text. */
  readonly patterns: readonly string[];
  /** Words that name the removal under "Upgrading" in the changelog. `undefined` only if the manual never showed it. */
  readonly changelog: string | undefined;
}

export const REMOVALS: readonly Removal[] = [
  { patterns: ['docs/reference/alarms.md#policy-file-unwritable'], changelog: 'policy-file-unwritable' },
  { patterns: ['docs/reference/alarms.md#rule-omits-methods'], changelog: 'rule-omits-methods' },
  {
    patterns: [
      'docs/reference/alerting.md#one-alert-for-each-symptom',
      'docs/runbooks/alerts.md#lastmileanomalydetected',
      'docs/runbooks/alerts.md#lastmileanomalydetectionstalled',
      'docs/runbooks/alerts.md#lastmileapprovalsstopped',
      'docs/runbooks/alerts.md#lastmileapprovalswaiting',
      'docs/runbooks/alerts.md#lastmilebackupold',
      'docs/runbooks/alerts.md#lastmilebudgetlow',
      'docs/runbooks/alerts.md#lastmilecertificateexpiring',
      'docs/runbooks/alerts.md#lastmileclocksdiffer',
      'docs/runbooks/alerts.md#lastmilecriticalalarm',
      'docs/runbooks/alerts.md#lastmilefilenotinforce',
      'docs/runbooks/alerts.md#lastmilegatewayrestarting',
      'docs/runbooks/alerts.md#lastmilehistorymissing',
      'docs/runbooks/alerts.md#lastmilekeypoollow',
      'docs/runbooks/alerts.md#lastmilekeysshort',
      'docs/runbooks/alerts.md#lastmilekeyusedaroundbroker',
      'docs/runbooks/alerts.md#lastmilelogunsigned',
      'docs/runbooks/alerts.md#lastmilemaylosespends',
      'docs/runbooks/alerts.md#lastmilememberabsent',
      'docs/runbooks/alerts.md#lastmilenoticeslost',
      'docs/runbooks/alerts.md#lastmilenotserving',
      'docs/runbooks/alerts.md#lastmilepartneedsattention',
      'docs/runbooks/alerts.md#lastmilepeersilent',
      'docs/runbooks/alerts.md#lastmileremovedbrokerwrites',
      'docs/runbooks/alerts.md#lastmileretentionstuck',
      'docs/runbooks/alerts.md#lastmilerotationstopped',
      'docs/runbooks/alerts.md#lastmileschedulestalled',
      'docs/runbooks/alerts.md#lastmilesinkbehind',
      'docs/runbooks/alerts.md#lastmiletokenmarked',
      'docs/runbooks/alerts.md#lastmileversionstillread',
      'docs/runbooks/alerts.md#lastmileviewold',
      'docs/runbooks/alerts.md#lastmilewitnessproblem',
    ],
    changelog: 'alerts.yaml',
  },
  { patterns: ['docs/guides/accept-a-risk.md#clusters-and-older-releases'], changelog: 'older-releases.md' },
  {
    patterns: [
      'usage lastmile cluster: switch-over',
      'usage lastmile cluster switch-over: *',
      'lastmile.v1.Admin.SwitchOverCluster(*',
      'lastmile.v1.SwitchOverCluster*',
      'lastmile.v1.GetStatusResponse.can_switch_over *',
    ],
    changelog: 'switch-over',
  },
  {
    patterns: ['docs/reference/alarms.md#key-change-awaits-upgrade'],
    changelog: 'key-change-awaits-upgrade',
  },
  { patterns: ['docs/reference/alarms.md#key-pair-on-single-token'], changelog: 'key-pair-on-single-token' },
  { patterns: ['exports lastmile: ./client'], changelog: 'lastmile/client' },
  { patterns: ['usage lastmile keys: usable', 'usage lastmile keys usable: *'], changelog: 'keys usable' },
  { patterns: ['usage lastmile audit impact: --not-in='], changelog: '--not-in' },
  {
    // The recording passed `--timeout` to these offline commands, which now refuse it.
    patterns: ['run policy check*: stderr.warnings', 'run audit verify, dossier: stderr.warnings'],
    changelog: 'warning: ignoring',
  },
  { patterns: ['lastmile.v1.SetTenantPolicyResponse.is_staged *'], changelog: 'isStaged' },
  {
    patterns: ['lastmile.v1.ListFreezesResponse.members_without_cut_offs *'],
    changelog: 'members_without_cut_offs',
  },
];

export function matches(pattern: string, item: string): boolean {
  return new RegExp(`^${pattern.split('*').map(RegExp.escape).join('.*')}$`).test(item);
}

/** Returns the items that no removal covers. */
export function unintended(items: readonly string[], removals = REMOVALS): readonly string[] {
  const patterns = removals.flatMap((removal) => removal.patterns);
  return items.filter((item) => !patterns.some((pattern) => matches(pattern, item)));
}
