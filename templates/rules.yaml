# The rules of "flotilla init", in their order. README.md describes their steps and variables.
- rules_modules.yaml
- rules_java.yaml
- rules_go.yaml
- rules_python.yaml
- rules_node.yaml
- rules_services.yaml
- rules_data.yaml
- rules_needs.yaml
- rules_output.yaml
