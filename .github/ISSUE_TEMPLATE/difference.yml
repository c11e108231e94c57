name: Difference from Consul
description: A request, command or configuration works with Consul, and differently with Quorate.
body:
  - type: markdown
    attributes:
      value: |
        `assets/docs/compat.md` lists the known differences.
        **Issues are public.** Remove tokens, gossip keys and private keys from all that you paste.
  - type: textarea
    id: input
    attributes:
      label: The request, command or configuration
      description: Name the program that depends on it, such as Nomad or Vault, with its version.
    validations:
      required: true
  - type: textarea
    id: results
    attributes:
      label: The results with Consul and with Quorate
      render: text
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: Paste the output of `agent version` and `consul version`, and say which of the two the servers run.
      render: text
    validations:
      required: true
  - type: textarea
    id: report
    attributes:
      label: Report of the cluster
      description: |
        If the difference depends on the state of the cluster, run `console report`, and attach the HTML file that it writes.

        **Read the file before you attach it.**
        It names your datacenter, nodes, addresses, services, checks, keys and tokens, and can quote log lines, the output of checks, the metadata of services and the rules of policies.
        Tokens, passwords and encryption keys become `<hidden>`, but an unlabelled secret in a check's output is not recognised.
