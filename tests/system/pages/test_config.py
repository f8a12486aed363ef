"""The configuration page, with a worker that gets the uploaded file from the database."""

from playwright.sync_api import expect


def test_large_file_is_previewed_and_applied_by_a_job(admin_page, portal):
    page = admin_page
    text = f"users:\n  - {{name: from-a-file, role: viewer}}\n#{'x' * 20_000}\n"
    page.goto(f"{portal.url}config/")
    page.get_by_label("Files").set_input_files(
        {"name": "a.yml", "mimeType": "text/yaml", "buffer": text.encode()}
    )
    page.get_by_role("button", name="Preview changes").click()
    expect(page.locator("#result")).to_contain_text("1 to create", timeout=30_000)
    expect(page.get_by_role("region", name="Changes")).to_contain_text("role: viewer")
    page.get_by_role("button", name="Apply changes").click()
    expect(page.locator("#result")).to_contain_text("1 created", timeout=30_000)
    assert "name: from-a-file" in portal.manage("config", "export", "--section", "users")
