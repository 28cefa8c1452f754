// Original file: broker/proto/lastmile/v1/audit.proto


export interface _lastmile_v1_EntryExplanation_Refusal {
  'reason'?: (string);
  'text'?: (string);
}

export interface _lastmile_v1_EntryExplanation_Refusal__Output {
  'reason': (string);
  'text': (string);
}

export interface _lastmile_v1_EntryExplanation_Rule {
  'rule'?: (string);
  'matched'?: (boolean);
  'missing'?: (string)[];
  'effect'?: (string);
  'forSubject'?: (boolean);
  '_forSubject'?: "forSubject";
}

export interface _lastmile_v1_EntryExplanation_Rule__Output {
  'rule': (string);
  'matched': (boolean);
  'missing': (string)[];
  'effect': (string);
  'forSubject'?: (boolean);
  '_forSubject'?: "forSubject";
}

export interface EntryExplanation {
  'decision'?: (string);
  'rule'?: (string);
  'considered'?: (_lastmile_v1_EntryExplanation_Rule)[];
  'policyHash'?: (string);
  'refusals'?: (_lastmile_v1_EntryExplanation_Refusal)[];
  'gap'?: (string);
}

export interface EntryExplanation__Output {
  'decision': (string);
  'rule': (string);
  'considered': (_lastmile_v1_EntryExplanation_Rule__Output)[];
  'policyHash': (string);
  'refusals': (_lastmile_v1_EntryExplanation_Refusal__Output)[];
  'gap': (string);
}
