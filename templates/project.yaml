# Flotilla service file. For all keys, run: flotilla help service-file
name: {{project.name|yaml}}
# Other projects can use only what "offer" lists. For a separate copy: flotilla deploy --env staging
project: {{project.id|yaml}}
isolated: true
{{?project.several}}services:
{{*project.body}}
