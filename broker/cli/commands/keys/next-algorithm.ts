/** Defines the options for changing a key's algorithm when its next version is created. */

export const NEXT_ALGORITHM = {
  '--algorithm <name>': {
    help: 'JOSE algorithm of the next version; defaults to the current algorithm',
    default: '',
  },
  '--verifiers-checked <text>': {
    help: 'how you confirmed that all verifiers accept the new algorithm; recorded in the audit log',
    default: '',
  },
  '--overrule-workloads': {
    help: 'with --verifiers-checked: proceed even if workloads report that they do not accept the algorithm',
    default: false,
  },
} as const;
