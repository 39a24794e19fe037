  {{name|yaml}}:
    {{*text}}
