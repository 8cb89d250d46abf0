models:
  - name: orders
    description: The orders of all customers
    columns:
      - name: id
        data_tests: [unique]
      - name: customer
        data_tests:
          - relationships:
              arguments: {to: "ref('customers')", field: customer}
  - name: customers
    description: Their orders, products and revenue
